"""Like read_table.py, for the table of TestLakeSchemaEvolution. It checks each row against the version of its record."""

import struct
import sys

from pyiceberg.catalog import load_catalog

catalog = load_catalog("lake", type="rest", uri=sys.argv[1], **{"s3.endpoint": sys.argv[2], "s3.region": "us-east-1"})
table = catalog.load_table("lake.events")
rows = table.scan(selected_fields=("id", "version", "campaign", "shop", "amount")).to_arrow().to_pylist()
for row in rows:
    id, version = row["id"], row["version"]
    want = {
        "id": id,
        "version": version,
        "campaign": f"c{id}" if version >= 1 else None,
        "shop": {"name": f"s{id}", "floor": id % 7 if version >= 2 else None},
        "amount": id + (2**32 if version >= 3 else 0),
    }
    assert row == want, f"got {row}, want {want}"
    sys.stdout.buffer.write(struct.pack("=q", id))

# The bounds of older files have four bytes, although the column is a long.
small = table.scan(row_filter=f"amount < {2**32}", selected_fields=("id",)).to_arrow().num_rows
assert small == sum(row["version"] < 3 for row in rows), f"a filter finds {small} rows"
print(len(table.schemas()), "schemas,", len(table.snapshots()), "snapshots", file=sys.stderr)
