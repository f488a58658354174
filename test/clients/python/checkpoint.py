"""Checks that PynamoDB keeps checkpoints in the lease store. It asks for the consumed capacity in each call.

ENDPOINT is the server's address.
"""

import os

import pynamodb
from pynamodb.attributes import UnicodeAttribute, VersionAttribute
from pynamodb.connection import Connection
from pynamodb.exceptions import PutError
from pynamodb.models import Model
from pynamodb.transactions import TransactWrite


class Checkpoint(Model):
    class Meta:
        table_name = "checkpoints"
        host = os.environ["ENDPOINT"]
        billing_mode = "PAY_PER_REQUEST"

    shard = UnicodeAttribute(hash_key=True)
    sequence = UnicodeAttribute()
    version = VersionAttribute()


Checkpoint.create_table(wait=True)
Checkpoint("a", sequence="1").save()
current, stale = Checkpoint.get("a"), Checkpoint.get("a", consistent_read=True)
assert current.sequence == "1", current
current.update(actions=[Checkpoint.sequence.set("2")])
try:
    stale.save()
    raise AssertionError("a stale worker has overwritten the checkpoint")
except PutError as e:
    assert e.cause_response_code == "ConditionalCheckFailedException", e
assert [c.sequence for c in Checkpoint.query("a")] == ["2"]

with Checkpoint.batch_write() as batch:
    batch.save(Checkpoint("b", sequence="3"))
with TransactWrite(connection=Connection(host=Checkpoint.Meta.host)) as transaction:
    transaction.save(Checkpoint("c", sequence="4"))
current.delete()
assert sorted(c.sequence for c in Checkpoint.scan(page_size=1, rate_limit=1000)) == ["3", "4"]
print(f"PynamoDB {pynamodb.__version__}: saved and read checkpoints")
