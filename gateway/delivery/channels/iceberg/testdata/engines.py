"""Reads and changes a table with PyIceberg and DuckDB. The last argument is the call to make."""

import os
import subprocess
import sys
from datetime import date, datetime, time, timezone
from decimal import Decimal
from uuid import UUID

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.transforms import DayTransform, HourTransform
from pyiceberg.types import StringType

# PyIceberg needs another package to partition what it writes. This replaces that package.
DayTransform.pyarrow_transform = HourTransform.pyarrow_transform = lambda self, source: lambda column: pa.array(
    [self.transform(source)(value) for value in column.to_pylist()], pa.int32()
)

catalog_url, s3_url, s3_dir, name, call = sys.argv[1:]
catalog = RestCatalog("lake", **{"uri": catalog_url, "s3.endpoint": s3_url, "s3.region": "us-east-1"})
table = catalog.load_table(name)


def equal(got, want):
    assert got == want, f"\n got {got}\nwant {want}"


def utc(*parts):
    return datetime(*parts, tzinfo=timezone.utc)


def files(**scan):
    return [task.file.file_path.replace("s3:/", s3_dir) for task in table.scan(**scan).plan_files()]


def check_types(compression):
    equal(
        {f.name: str(f.field_type) for f in table.schema().fields if f.field_type.is_primitive},
        {"id": "int", "at": "timestamptz", "at_hour": "string", "day": "date", "time": "time", "uuid": "uuid", "bytes": "binary",
         "colour": "string", "long": "long", "double": "double", "price": "decimal(38, 2)", "paid": "boolean"},
    )
    equal([f.name for f in table.schema().fields if f.required], ["id", "at"])
    want = [
        {"id": 1, "at": utc(2026, 3, 4, 4, 6, 7, 123456), "buyer": {"name": "Zoë 😀\n", "home": {"zip": 12345}},
         "items": [{"sku": "a", "sizes": [1, None, 3]}, {"sku": "b", "sizes": []}, {"sku": "c", "sizes": None}],
         "by name": {"x": {"sku": "d", "sizes": [4, 5]}, "y": None}, "labels": {"k": "v", "o": '{"p":[1]}', "z": None},
         "matrix": [[1.5, 2], [], [3]], "at_hour": "text", "day": date(2024, 2, 29), "time": time(23, 59, 59, 500000),
         "uuid": UUID("f81d4fae-7dec-11d0-a765-00a0c91e6bf6"), "bytes": b"\0\xff\x10", "colour": "red", "long": 2**63 - 1,
         "double": -1.25e300, "price": Decimal("9" * 36 + ".99"), "paid": True},
        {"id": 2, "at": utc(2026, 3, 4, 4, 59, 59)},
        {"id": 3, "at": utc(1969, 12, 31, 23, 59, 59, 999999), "buyer": {"name": None, "home": None}, "items": [], "by name": {},
         "matrix": [[]], "at_hour": "", "day": date(1969, 12, 31), "time": time(23, 30), "bytes": b"", "long": -(2**63), "double": 0,
         "price": Decimal("-1.5"), "paid": False},
        {"id": 4, "at": utc(1970, 1, 1), "price": Decimal(120), "paid": True},
    ]
    duck = duckdb.execute("select * replace (epoch_us(\"at\") as \"at\") from read_parquet(?)", [files()])
    duck_rows = [dict(zip([column[0] for column in duck.description], row)) for row in duck.fetchall()]
    for row in duck_rows:
        row["at"] = pa.scalar(row["at"], pa.timestamp("us", "UTC")).as_py()
    iceberg_rows = table.scan().to_arrow().to_pylist(maps_as_pydicts="strict")
    for row in iceberg_rows:  # PyIceberg turns a null list or map of structs into an empty one
        if row["id"] in (2, 4):
            row["items"], row["by name"] = row["items"] or None, row["by name"] or None
    for rows in duck_rows, iceberg_rows:
        equal([{k: v for k, v in row.items() if v is not None} for row in sorted(rows, key=lambda row: row["id"])], want)

    equal(pq.read_metadata(files()[0]).row_group(0).column(0).compression, compression.replace("NONE", "UNCOMPRESSED"))
    equal(sorted(task.file.partition[0] for task in table.scan().plan_files()), [-1, 0, 492388])
    equal(len(files(row_filter="at < '1970-01-01T00:00:00+00:00'")), 1)
    equal(len(files(row_filter="at >= '2026-03-04T04:59:59+00:00'")), 1)
    equal(files(row_filter="at > '2026-03-04T04:59:59+00:00'"), [])  # only the column's bounds show this
    equal(files(row_filter="at > '2000-01-01T00:00:00+00:00' and at < '2026-03-04T04:06:07+00:00'"), [])
    for condition, count in {
        "id = 2": 1, "id > 4": 0, "long < 0": 1, "double < 0": 1, "day < '1970-01-01'": 1, "price < 0.00": 1, "price > 100.00": 2,
        "paid = false": 1, "colour = 'red'": 1, "colour = 'green'": 0, "at_hour = ''": 1, "colour is not null": 1,
    }.items():
        equal((condition, len(files(row_filter=condition))), (condition, count))


def check_counters(want, **scan):
    equal(sorted(table.scan(**scan).to_arrow().column(0).to_pylist()), list(want))


def append(n, avro_codec):
    table.transaction().set_properties({"write.avro.compression-codec": avro_codec}).commit_transaction()
    schema = table.schema().as_arrow()
    table.append(pa.Table.from_pylist([{schema.names[0]: n, "at": utc(2026, 1, 1)}], schema))


def delete(condition):
    table.delete(condition)


def java(*args):
    jars = os.path.join(os.environ["SHARDSTREAM_LAKE"], "*")
    subprocess.run(["java", "-XX:TieredStopAtLevel=1", "-cp", jars, "testdata/Engine.java", catalog_url, s3_url, name, *map(str, args)], check=True)


def java_deletes_first_row():
    data = min((task.file for task in table.scan().plan_files()), key=lambda file: file.partition[0])
    path = table.location() + "/data/deletes.parquet"
    with table.io.new_output(path).create() as out:
        pq.write_table(pa.table({"file_path": [data.file_path], "pos": [0]}), out)
    java(path, len(table.io.new_input(path)), data.partition[0])


def evolve():
    table.update_schema().add_column("note", StringType()).rename_column("n", "counter").commit()
    table.update_spec().remove_field("at_hour").add_field("at", DayTransform(), "at_day").commit()


def tag_and_keep(count):
    table.manage_snapshots().create_tag(table.current_snapshot().snapshot_id, "early").commit()
    retention = {"history.expire.min-snapshots-to-keep": str(count), "history.expire.max-snapshot-age-ms": "0"}
    table.transaction().set_properties(retention).commit_transaction()


def check_growth(records, tagged):
    check_counters(range(records))
    check_counters(range(tagged), snapshot_id=table.snapshot_by_name("early").snapshot_id)
    assert len(table.snapshots()) < 20, len(table.snapshots())
    for snapshot in table.snapshots():
        assert len(snapshot.manifests(table.io)) < 10
        equal(sum(task.file.record_count for task in table.scan(snapshot_id=snapshot.snapshot_id).plan_files()), int(snapshot.summary["total-records"]))


def roll_back():
    table.manage_snapshots().rollback_to_snapshot(table.history()[0].snapshot_id).commit()


eval(call)
