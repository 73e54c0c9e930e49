#!/usr/bin/env bash
# Checks the Kubernetes manifests against the schema, and lints the release workflow and the scripts of the package.
source "$(dirname "$0")/common.sh"
need_tool actionlint actionlint
need_tool kubectl kubernetes-client
if [[ ! -x $cache/python/bin/kubernetes-validate ]]; then
    python3 -m venv "$cache/python"
    "$cache/python/bin/pip" install --quiet --disable-pip-version-check kubernetes-validate==1.37.0
fi

step "The manifests match the schema, and a misspelt field does not"
kubectl kustomize deploy/kubernetes >"$work/all.yaml"
"$cache/python/bin/kubernetes-validate" --strict "$work/all.yaml"
sed 's/livenessProbe/lifenessProbe/' "$work/all.yaml" >"$work/wrong.yaml"
fails "$cache/python/bin/kubernetes-validate" --strict "$work/wrong.yaml"

step "The manifests name this version, and the binary accepts their flags"
image=localhost/logmesh:$("$binary" --version | cut -d ' ' -f 2)
grep "$image" "$work/all.yaml"
grep "$image" deploy/compose.yaml
"$binary" keygen --out "$work/secret"
mapfile -t flags < <(sed -n "s/\$([A-Z_]*)/10.0.0.1/; s|/etc/logmesh/mesh|$work|; s/^ *- --/--/p" "$work/all.yaml")
prints 'flag --collect' "$binary" config "${flags[@]}"

step "The workflow and the scripts pass their linters"
actionlint
shellcheck deploy/package/{build.sh,postinst,postrm}
