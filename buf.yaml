version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
  except:
    - SERVICE_SUFFIX            # services are named after what they are: Data, Cluster
    - ENUM_VALUE_PREFIX         # kept short; the enum's name is in the Go constant
    - ENUM_ZERO_VALUE_SUFFIX
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
    - RPC_REQUEST_RESPONSE_UNIQUE
breaking:
  use:
    - WIRE_JSON                 # commands and snapshots are on disk; backlogs and support bundles are JSON
    - FIELD_NO_DELETE           # stored data still has the field, even if its number is reserved
    - ENUM_VALUE_NO_DELETE
    - RPC_NO_DELETE             # a broker or a command of the previous release may call it
  ignore_only:                  # these files have no stored messages, and the previous release needs none of the deleted parts
    FIELD_NO_DELETE:
      - proto/shardstream/v1/cluster.proto
      - proto/shardstream/v1/data.proto
      - proto/shardstream/v1/replication.proto
    RPC_NO_DELETE:
      - proto/shardstream/v1/data.proto
