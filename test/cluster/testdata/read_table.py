"""Writes the id of each row of lake.events to stdout, as 8 bytes. Usage: read_table.py CATALOG S3"""

import sys

import pyarrow.compute as pc
from pyiceberg.catalog import load_catalog

catalog = load_catalog("lake", type="rest", uri=sys.argv[1], **{"s3.endpoint": sys.argv[2], "s3.region": "us-east-1"})
table = catalog.load_table("lake.events")
rows = table.scan().to_arrow()
ids = rows["id"].combine_chunks()
hours = pc.subtract(ids, pc.multiply(pc.divide(ids, 3), 3))
assert pc.all(pc.equal(pc.hour(rows["at"]), hours)).as_py(), "a row has the time of another row"
print(len(table.snapshots()), "snapshots,", len(list(table.scan().plan_files())), "files", file=sys.stderr)
sys.stdout.buffer.write(ids.buffers()[1][: 8 * len(ids)])
