# TestTerraform applies this configuration with step = 0, 1 and 2. In a list such as
# [2, 3, 3][var.step], each element is the value of one step.

terraform {
  required_providers {
    # conda-forge installs the provider under this name.
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "endpoint" { type = string }
variable "account" { type = string }
variable "step" { type = number }

provider "aws" {
  allowed_account_ids = [var.account]
  endpoints {
    kinesis  = var.endpoint
    dynamodb = var.endpoint
    lambda   = var.endpoint
    sts      = var.endpoint
    iam      = var.endpoint
    kms      = var.endpoint
  }
}

locals {
  tags = [{ team = "shop", old = "x" }, { team = "billing", new = "y" }, {}][var.step]
}

resource "aws_kinesis_stream" "orders" {
  name                   = "orders"
  shard_count            = [2, 3, null][var.step]
  retention_period       = [48, 72, 24][var.step]
  max_record_size_in_kib = [1024, 2048, 1024][var.step]
  shard_level_metrics    = [["IncomingBytes"], ["OutgoingBytes", "IteratorAgeMilliseconds"], []][var.step]
  encryption_type        = ["NONE", "KMS", "NONE"][var.step]
  kms_key_id             = [null, "alias/aws/kinesis", null][var.step]
  tags                   = local.tags
  stream_mode_details {
    stream_mode = ["PROVISIONED", "PROVISIONED", "ON_DEMAND"][var.step]
  }
}

resource "aws_kinesis_stream_consumer" "billing" {
  name       = "billing"
  stream_arn = aws_kinesis_stream.orders.arn
  tags       = local.tags
}

resource "aws_kinesis_resource_policy" "partner" {
  resource_arn = aws_kinesis_stream.orders.arn
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = { AWS = "arn:aws:iam::444455556666:root" }
      Action    = [["kinesis:PutRecord"], ["kinesis:PutRecord", "kinesis:PutRecords"], ["kinesis:ListShards"]][var.step]
      # People write ARNs by hand too, and these must be the server's.
      Resource = "arn:aws:kinesis:us-east-1:${var.account}:stream/orders"
    }]
  })
}

# The server has the function charge. The failure records go to the stream with the queue's name.
resource "aws_lambda_event_source_mapping" "charge" {
  event_source_arn                   = aws_kinesis_stream.orders.arn
  function_name                      = "charge"
  starting_position                  = "TRIM_HORIZON"
  enabled                            = [true, false, true][var.step]
  batch_size                         = [null, 500, 10][var.step]
  maximum_batching_window_in_seconds = [null, 5, 0][var.step]
  parallelization_factor             = [null, 4, 1][var.step]
  maximum_retry_attempts             = [null, 3, -1][var.step]
  maximum_record_age_in_seconds      = [null, 3600, -1][var.step]
  bisect_batch_on_function_error     = [null, true, false][var.step]
  tumbling_window_in_seconds         = [null, null, 60][var.step]
  function_response_types            = [null, ["ReportBatchItemFailures"], []][var.step]
  tags                               = local.tags
  dynamic "filter_criteria" {
    for_each = [[], [100], []][var.step]
    content {
      filter {
        pattern = jsonencode({ data = { total = [{ numeric = [">", filter_criteria.value] }] } })
      }
    }
  }
  dynamic "destination_config" {
    for_each = [[], ["failed"], []][var.step]
    content {
      on_failure {
        destination_arn = "arn:aws:sqs:us-east-1:${var.account}:${destination_config.value}"
      }
    }
  }
  dynamic "metrics_config" {
    for_each = [[], ["EventCount"], []][var.step]
    content {
      metrics = [metrics_config.value]
    }
  }
}

# The lease table of KCL 3. Its capacity changes, and then its billing mode.
resource "aws_dynamodb_table" "leases" {
  name                        = "leases"
  hash_key                    = "leaseKey"
  billing_mode                = ["PROVISIONED", "PROVISIONED", "PAY_PER_REQUEST"][var.step]
  read_capacity               = [10, 20, null][var.step]
  write_capacity              = [10, 30, null][var.step]
  deletion_protection_enabled = [false, true, false][var.step]
  tags                        = local.tags
  attribute {
    name = "leaseKey"
    type = "S"
  }
  attribute {
    name = "leaseOwner"
    type = "S"
  }
  global_secondary_index {
    name            = "LeaseOwnerToLeaseKeyIndex"
    projection_type = "KEYS_ONLY"
    read_capacity   = [5, 6, null][var.step]
    write_capacity  = [5, 7, null][var.step]
    key_schema {
      attribute_name = "leaseOwner"
      key_type       = "HASH"
    }
    key_schema {
      attribute_name = "leaseKey"
      key_type       = "RANGE"
    }
  }
  ttl {
    attribute_name = "expires"
    enabled        = [false, true, true][var.step]
  }
  point_in_time_recovery {
    enabled = false
  }
  server_side_encryption {
    enabled = false
  }
}

# A table of checkpoints. It gets a second index and loses it again.
resource "aws_dynamodb_table" "checkpoints" {
  name           = "checkpoints"
  hash_key       = "namespace"
  range_key      = "shard_id"
  billing_mode   = ["PAY_PER_REQUEST", "PAY_PER_REQUEST", "PROVISIONED"][var.step]
  read_capacity  = [null, null, 5][var.step]
  write_capacity = [null, null, 5][var.step]
  table_class    = ["STANDARD", "STANDARD_INFREQUENT_ACCESS", "STANDARD"][var.step]
  dynamic "on_demand_throughput" {
    for_each = [[100], [200], []][var.step]
    content {
      max_read_request_units  = on_demand_throughput.value
      max_write_request_units = 100
    }
  }
  dynamic "attribute" {
    for_each = concat(["namespace", "shard_id"], [[], ["worker"], []][var.step])
    content {
      name = attribute.value
      type = "S"
    }
  }
  # This index stays, because the provider deletes no index if the configuration has none.
  global_secondary_index {
    name            = "by-shard"
    projection_type = "ALL"
    read_capacity   = [null, null, 3][var.step]
    write_capacity  = [null, null, 4][var.step]
    key_schema {
      attribute_name = "shard_id"
      key_type       = "HASH"
    }
  }
  dynamic "global_secondary_index" {
    for_each = [[], ["worker"], []][var.step]
    content {
      name               = "by-worker"
      projection_type    = "INCLUDE"
      non_key_attributes = ["sequence_number"]
      key_schema {
        attribute_name = global_secondary_index.value
        key_type       = "HASH"
      }
    }
  }
  ttl {
    attribute_name = "expires"
    enabled        = [true, true, false][var.step]
  }
}

# The test imports each resource by its id.
output "ids" {
  value = {
    "aws_kinesis_stream.orders"              = aws_kinesis_stream.orders.name
    "aws_kinesis_stream_consumer.billing"    = aws_kinesis_stream_consumer.billing.arn
    "aws_kinesis_resource_policy.partner"    = aws_kinesis_resource_policy.partner.resource_arn
    "aws_dynamodb_table.leases"              = aws_dynamodb_table.leases.name
    "aws_dynamodb_table.checkpoints"         = aws_dynamodb_table.checkpoints.name
    "aws_lambda_event_source_mapping.charge" = aws_lambda_event_source_mapping.charge.uuid
  }
}
