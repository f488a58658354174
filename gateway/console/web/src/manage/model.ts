export type Tags = Record<string, string>;

/** Everything that Terraform's aws_kinesis_stream controls. Terraform resets what a resource omits. */
export interface StreamSettings {
  name: string;
  mode: string;
  shards: number;
  retentionHours: number;
  /** Undefined if the access key may not list the tags. */
  tags?: Tags;
  maxRecordKiB?: number;
  encryptionKey?: string;
  shardMetrics?: string[];
}

export interface Stream extends StreamSettings {
  arn: string;
  status: string;
}

/** A fan-out consumer, a queue or a channel. */
export interface Reader {
  name: string;
  arn: string;
  status: string;
}

export interface QueueDetails {
  visibilitySeconds: number;
  /** Undefined if the queue delivers a record without limit. */
  maxReceives?: number;
  /** Undefined if the queue's leader did not answer. */
  deadLetters?: number;
}
