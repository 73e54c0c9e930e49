# Generates the logs of a web shop as a push in Loki's JSON format, one record per line. They cover the hour before
# `now` (in seconds since 1970). 25 minutes before the end, a new version of the payment service starts with a database pool that
# is too small. Payments fail for 8 minutes, until the service restarts with the right setting.
BEGIN {
    state = 1
    split("/ /products/:id /products/:id /search /cart /checkout/pay", routes, " ")
    split("tent boots lamp rope stove map", terms, " ")
    version["web"] = "5.3.0"; version["search"] = "1.9.2"; version["cart"] = "3.0.4"; version["checkout"] = "4.1.0"
    version["payments"] = "2.13.0"
    printf "{\"streams\":["
    for (at = now - 3600; at < now - 3; at += (is_broken ? 0.5 : 0.7) * random()) {
        if (version["payments"] == "2.13.0" && at > now - 1500) deploy(1)
        if (is_broken && at > now - 1020) deploy(0)
        # Customers repeat failed payments.
        serve(is_broken && random() < 0.3 ? routes[6] : routes[between(1, 6)])
    }
    print "\n]}"
}

function deploy(breaks) {
    emit("payments", -2, "level=info msg='shutting down' signal=SIGTERM")
    version["payments"] = "2.14.0"
    is_broken = breaks
    served = 0
    emit("payments", -1, "level=info msg=starting version=2.14.0")
    if (breaks) emit("payments", -0.9, "level=warn msg='DB_POOL is now called LEDGER_POOL; ignoring DB_POOL=64, using the default of 2'")
    emit("payments", -0.8, "level=info msg='connected to the database' pool_size=" (breaks ? 2 : 64))
}

function serve(route) {
    took = between(4, 12) + int(60 * random() * random())
    status = route == routes[2] && random() < 0.04 ? 404 : 200
    if (route == "/search") search()
    if (route == "/cart") emit("cart", 0, sprintf("{'level':'info','msg':'cart updated','cart':{'items':%d,'user':'u%d'}}", between(1, 7), between(1000, 9999)))
    if (route == "/checkout/pay") pay(480000 + orders++)
    emit("web", took / 1000, sprintf("level=%s method=%s route=%s status=%d took=%dms client=203.0.113.%d", \
        status >= 500 ? "error" : status >= 400 ? "warn" : "info", route ~ /^\/c/ ? "POST" : "GET", route, status, took + 2, between(1, 254)))
}

function search() {
    if (random() < 0.02) emit("search", 0, "level=error msg='suggestions timed out' took=" between(250, 260) "ms")
    emit("search", 0.001, sprintf("level=info msg=searched terms=%s hits=%d took=%dms", terms[between(1, 6)], between(0, 90), took))
}

function pay(order) {
    if (!is_broken || served++ < 2 || random() < 0.15) {
        emit("payments", 0, sprintf("level=info msg='payment done' order_id=%d took=%dms", order, took))
        emit("checkout", 0.002, sprintf("{'level':'info','msg':'order placed','order_id':%d}", order))
        return
    }
    took += 2000
    status = random() < 0.7 ? 502 : 499
    emit("payments", 2, sprintf("level=error msg='no free connection' pool=ledger in_use=2 took=%dms", took))
    if (status == 502) emit("checkout", 2.002, sprintf("{'level':'warn','msg':'order not placed','err':'deadline exceeded','order_id':%d}", order))
}

# Prints a record, `delay` seconds after the current request began. Single quotes in `line` become double quotes.
function emit(service, delay, line,    time) {
    time = at + delay
    gsub(/'/, "\\u0022", line)
    printf "%s\n{\"stream\":{\"job\":\"demo\",\"source\":\"shop\",\"service_name\":\"%s\",\"service_version\":\"%s\"},\"values\":[[\"%.0f%09d\",\"%s\"]]}", \
        records++ ? "," : "", service, version[service], int(time), (time - int(time)) * 1e9, line
}

function between(least, most) { return least + int((most - least + 1) * random()) }

# Park and Miller's generator. Unlike rand(), it returns the same numbers in every awk.
function random() { return (state = state * 16807 % 2147483647) / 2147483647 }
