#!/usr/bin/env bash
# run.sh DIRECTORY: runs real servers and loggers, and writes one record of each format to DIRECTORY/logs/NAME.log.
# Needs root and the packages of `deploy/setup.sh format-tests`. Installs the libraries into DIRECTORY.
# The programs run in namespaces of their own, so they reach only each other and end with the script.
set -euo pipefail
PATH=$PATH:/usr/sbin:/usr/local/go/bin
here=$(dirname "$(realpath "$0")")

install_libraries() {
    cp "$here"/{loggers.*,Loggers.java,pom.xml,log*.xml} .
    [[ -x python/bin/python ]] || python3 -m venv python
    python/bin/python -m pip install --quiet --no-compile --disable-pip-version-check loguru==0.8.0 structlog==26.1.0
    npm install --ignore-scripts --silent --no-audit --no-fund --no-package-lock --prefix . pino@10.4.0 winston@3.19.0 bunyan@2.0.5 --omit=optional
    [[ -d jars ]] || mvn --quiet --batch-mode dependency:copy-dependencies -DoutputDirectory=jars
    [[ -f go.mod ]] || go mod init shop
    go get go.uber.org/zap@v1.28.0 k8s.io/klog/v2@v2.140.0 github.com/sirupsen/logrus@v1.10.3 github.com/rs/zerolog@v1.36.0
    go build -mod=mod -trimpath -o go-loggers loggers.go
}

# retry COMMAND...: repeats the command until it succeeds.
retry() {
    for _ in {1..600}; do
        "$@" && return
        sleep 0.2
    done
    echo "No success: $*" >&2
    return 1
}

# keep NAME PATTERN FILE: waits for the first line that matches, and keeps it.
keep() { retry grep --no-messages --max-count 1 -- "$2" "$3" >"logs/$1.log"; }

get() { retry curl --noproxy '*' --silent --output /dev/null "http://127.0.0.1:$1"; }

run_nginx() {
    cat >nginx.conf <<'END'
pid nginx.pid;
events {}
http {
    access_log nginx-access;
    server { listen 127.0.0.1:8081; location / { proxy_pass http://127.0.0.1:8089; } }
}
END
    nginx -p "$PWD" -c nginx.conf -e nginx-error
    get 8081/cart
    keep nginx-access cart nginx-access
    keep nginx-error cart nginx-error
}

run_apache() {
    cat >apache.conf <<'END'
LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
ServerName shop-1
Listen 127.0.0.1:8082
User nobody
Group nogroup
PidFile apache.pid
DocumentRoot /srv
ErrorLog apache-error
CustomLog apache-access "%v:%p %h %l %u %t \"%r\" %>s %O \"%{Referer}i\" \"%{User-Agent}i\""
<Location />
    Require all denied
</Location>
END
    apache2 -d "$PWD" -f apache.conf
    get '8082/search?q=error'
    keep apache-access search apache-access
    keep apache-error denied apache-error
}

run_haproxy() {
    cat >haproxy.conf <<'END'
global
    maxconn 10
    log stdout format rfc5424 local0
    log stderr format raw local0
listen shop
    mode http
    log global
    option httplog
    timeout connect 1s
    timeout client 5s
    timeout server 5s
    bind 127.0.0.1:8083
END
    haproxy -f haproxy.conf >haproxy-syslog 2>haproxy-http &
    get 8083/cart
    keep haproxy-http cart haproxy-http
    keep haproxy-syslog cart haproxy-syslog
}

run_postgresql() {
    local bin=(/usr/lib/postgresql/*/bin)
    install --directory --owner nobody postgresql
    runuser -u nobody -- "${bin[0]}/initdb" --no-sync --auth trust --username shop postgresql >/dev/null
    runuser -u nobody -- "${bin[0]}/pg_ctl" start --silent --pgdata postgresql --log postgresql/start --options \
        '-k /srv/shop/postgresql -c logging_collector=on -c log_destination=stderr,csvlog,jsonlog -c log_filename=all.log'
    "${bin[0]}/psql" --host 127.0.0.1 --username shop postgres --command 'select * from info' 2>/dev/null || true
    keep postgresql 'does not exist' postgresql/log/all.log
    keep postgresql-csv 'does not exist' postgresql/log/all.csv
    keep postgresql-json 'does not exist' postgresql/log/all.json
}

run_mariadb() {
    mkdir mariadb
    # The server stops by itself, because it has no tables of privileges.
    mariadbd --no-defaults --user root --datadir "$PWD/mariadb" --socket "$PWD/mariadb/socket" --skip-networking \
        --innodb-log-file-size 4M --log-error="$PWD/mariadb.err" 2>/dev/null || true
    keep mariadb 'Aborting' mariadb.err
}

run_redis() {
    redis-server --bind 127.0.0.1 --save '' --logfile redis --daemonize yes
    keep redis 'Ready to accept' redis
}

# OpenSSH writes to /dev/log, so it gets a /dev with our socket.
run_openssh() {
    mkdir dev /run/sshd
    touch dev/null
    ssh-keygen -q -t ed25519 -N '' -f host-key
    python/bin/python loggers.py syslog >openssh &
    retry test -S dev/log
    echo 'GET / HTTP/1.0' | unshare --mount sh -ec 'mount --bind /dev/null dev/null; mount --rbind dev /dev
        /usr/sbin/sshd -i -f /dev/null -h /srv/shop/host-key' >/dev/null || true
    keep openssh kex_exchange openssh
}

run_loggers() {
    local name
    for name in logging loguru structlog; do python/bin/python loggers.py "$name" >"logs/$name.log" 2>&1; done
    for name in pino winston bunyan; do node loggers.mjs "$name" >"logs/$name.log"; done
    for name in zap zap-console klog slog slog-json logrus zerolog zerolog-console; do
        ./go-loggers "$name" >"logs/$name.log" 2>&1
    done
    javac -proc:none -cp 'jars/*' Loggers.java
    for name in jul logback log4j; do java -cp '.:jars/*' Loggers "$name" >"logs/$name.log" 2>&1; done
    java -cp '.:jars/*' -Dlogback.configurationFile=logback-json.xml Loggers logback >logs/logback-json.log
    java -cp '.:jars/*' -Dlog4j2.configurationFile=log4j2-json.xml Loggers log4j >logs/log4j-json.log
    ruby -r logger -e 'Logger.new(STDOUT).warn("retrying after an error")' >logs/ruby.log
    php -d date.timezone="$TZ" -r 'require "Monolog/autoload.php";
        (new Monolog\Logger("production", [new Monolog\Handler\StreamHandler("php://stdout")]))->error("no user info");' \
        >logs/monolog.log
    php -d date.timezone="$TZ" -d log_errors=1 -d error_log=logs/php.log -r 'echo 1 + "1 apple";' >/dev/null
}

if [[ $1 != --inside ]]; then
    mkdir -p "$1"
    cd "$1"
    install_libraries
    rm -rf logs
    mkdir logs
    exec unshare --mount --net --uts --ipc --pid --fork --mount-proc bash "$here/run.sh" --inside
fi

# The same host name and paths on every machine.
installed=$PWD
hostname shop-1
echo "127.0.0.1 localhost shop-1" >hosts
mount --bind hosts /etc/hosts
ip link set lo up
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /srv
mkdir /srv/shop
cd /srv/shop
ln -s "$installed"/{logs,python,node_modules,jars,go-loggers} .
cp "$installed"/{loggers.*,Loggers.java,log*.xml} .
export TZ=America/Sao_Paulo LC_ALL=C.UTF-8
run_nginx
run_apache
run_haproxy
run_postgresql
run_mariadb
run_redis
run_openssh
run_loggers
