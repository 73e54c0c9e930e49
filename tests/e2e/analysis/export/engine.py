"""Runs a recipe of the manual, and then the queries of the standard input, which is a list in JSON. Prints their rows.

Arguments: the engine, and the text of the recipe.
"""

import json
import os
import sys
from collections.abc import Callable, Iterable, Sequence

Query = Callable[[str], Iterable[Sequence[object]]]


def open_duckdb(recipe: str) -> Query:
    import duckdb

    connection = duckdb.connect(config={"autoinstall_known_extensions": False})
    connection.execute(recipe)
    return lambda sql: connection.execute(sql.replace("`", '"').replace("octet_length", "strlen")).fetchall()


def open_spark(recipe: str) -> Query:
    from pyspark.sql import SparkSession

    os.environ["SPARK_LOCAL_IP"] = "127.0.0.1"
    spark = (
        SparkSession.builder.master("local-cluster[2,1,1024]")
        .config("spark.ui.enabled", "false")
        .config("spark.sql.shuffle.partitions", "2")
        .config("spark.scheduler.minRegisteredResourcesRatio", "1")
        .config("spark.scheduler.maxRegisteredResourcesWaitingTime", "300s")
        .getOrCreate()
    )
    exec(recipe, {"spark": spark})  # noqa: S102 (the recipe is code of the manual)
    # The driver has an entry, too.
    assert spark.sparkContext._jsc.sc().getExecutorMemoryStatus().size() == 3, "two executors have registered"
    return lambda sql: spark.sql(sql).collect()


def open_clickhouse(recipe: str) -> Query:
    from chdb.session import Session

    session = Session()
    session.query("SET cast_keep_nullable = 1")
    session.query(recipe)
    return lambda sql: json.loads(session.query(sql, "JSONCompact").bytes())["data"]


def main() -> None:
    engine, recipe = sys.argv[1:]
    query = {"DuckDB": open_duckdb, "Spark": open_spark, "ClickHouse": open_clickhouse}[engine](recipe)
    results = [
        [["" if cell is None else str(cell) for cell in row] for row in query(sql)] for sql in json.load(sys.stdin)
    ]
    print(json.dumps(results))


if __name__ == "__main__":
    main()
