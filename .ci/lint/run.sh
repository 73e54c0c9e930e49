#!/usr/bin/env bash
# Lints the shell, Python, JavaScript and TypeScript files of the repository in the current directory, and checks the
# types of those that are not tests, and of tests/cluster. Skips the files in exempt.txt. Runs all checks, even if one
# fails.
set -euo pipefail

here=$(dirname "$(realpath "$0")")
python=$(realpath -m "${CARGO_TARGET_DIR:-$here/../../target}/tmp/lint-python")
PATH=$python/bin:$here/node_modules/.bin:$PATH

install_tools() {
    if ! cmp -s "$here/requirements.txt" "$python/installed"; then
        python3 -m venv --clear "$python"
        pip install --quiet --no-compile --disable-pip-version-check --requirement "$here/requirements.txt"
        cp "$here/requirements.txt" "$python/installed"
    fi
    if ! cmp -s "$here/package-lock.json" "$here/node_modules/installed"; then
        npm --prefix "$here" --loglevel=error ci --ignore-scripts --no-audit --no-fund
        cp "$here/package-lock.json" "$here/node_modules/installed"
    fi
}

# Prints the language of a file. The first line decides for scripts without an extension.
language() {
    case ${1##*/} in
        *.sh | *.bash) echo shell ;;
        *.py) echo python ;;
        *.js | *.jsx | *.[cm]js | *.ts | *.tsx | *.[cm]ts) echo script ;;
        *.*) ;;
        *) sed -En '/^#!.*[\/ ](ba|da)?sh\b/s/.*/shell/p; /^#!.*python/s/.*/python/p; q' "$1" ;;
    esac
}

is_test() { [[ /$1 == */tests/* || ${1##*/} == test_* || $1 == *.test.* ]]; }

# check COMMAND... -- FILE...: runs the command on the files, if there are any.
check() {
    [[ ${*: -1} != -- ]] || return 0
    echo "Running $1"
    "$@" || failed+=("$1")
}

# Runs tsc. It also reports the exempt files that a new file imports, so those findings are removed.
typescript() {
    local output
    output=$(tsc --noEmit --strict --allowJs --checkJs --skipLibCheck --pretty false --target es2025 --module esnext \
        --moduleResolution bundler --jsx preserve --typeRoots "$here/node_modules/@types" --types node "${@:2}") && return
    [[ $output == *"error TS"* ]] || return
    ! awk -F '(' 'NR == FNR { exempt[$0]; next } /^[^ ]/ { shown = !($1 in exempt) } shown' "$here/exempt.txt" - \
        <<<"$output" | grep .
}

git rev-parse --git-dir >/dev/null
install_tools
shell=() python_all=() python_source=() script_all=() script_source=() failed=()
while IFS= read -r -d '' file; do
    [[ -f $file ]] || continue
    case $(language "$file") in
        shell) shell+=("$file") ;;
        python)
            python_all+=("$file")
            is_test "$file" && [[ $file != tests/cluster/* ]] || python_source+=("$file")
            ;;
        script)
            script_all+=("$file")
            # `make web-check` checks the types of the page, with its own settings.
            is_test "$file" || [[ $file == node/web/src/*.ts?(x) ]] || script_source+=("$file")
            ;;
    esac
done < <(git ls-files -z --cached --others --exclude-standard | grep -zvxFf "$here/exempt.txt")

check shellcheck --external-sources --source-path=SCRIPTDIR -- "${shell[@]}"
check ruff check --quiet --no-cache --config "$here/ruff.toml" -- "${python_all[@]}"
check mypy --config-file "$here/mypy.ini" --strict --follow-imports=silent --scripts-are-modules \
    --cache-dir "$python/cache" -- "${python_source[@]}"
check eslint --config "$here/eslint.config.mjs" --max-warnings 0 -- "${script_all[@]}"
check typescript -- "${script_source[@]}"
if ((${#failed[@]})); then
    echo "Failed: ${failed[*]}" >&2
    exit 1
fi
