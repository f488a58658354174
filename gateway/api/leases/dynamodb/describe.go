package dynamodb

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	pb "shardstream/proto/shardstream/v1"
)

// This file builds the JSON responses of the operations on tables, in DynamoDB's format.

type object = map[string]any

// tableAnswer returns the answer of an operation on tables.
func (r *Request) tableAnswer(tables []*pb.Table, arnPrefix string) object {
	switch r.op {
	case "ListTables":
		names := []string{}
		for _, t := range tables {
			if len(names) == r.limit {
				return object{"TableNames": names, "LastEvaluatedTableName": names[len(names)-1]}
			}
			if t.Name > r.after {
				names = append(names, t.Name)
			}
		}
		return object{"TableNames": names}
	case "CreateTable", "UpdateTable":
		return object{"TableDescription": describe(tables[0], arnPrefix, "ACTIVE")}
	case "DeleteTable":
		return object{"TableDescription": describe(tables[0], arnPrefix, "DELETING")}
	case "DescribeTable":
		return object{"Table": describe(tables[0], arnPrefix, "ACTIVE")}
	case "UpdateTimeToLive":
		ttl := r.Lease.GetUpdateTable().TimeToLive
		return object{"TimeToLiveSpecification": object{"AttributeName": ttl.Attribute, "Enabled": ttl.Enabled}}
	case "DescribeTimeToLive":
		ttl := object{"TimeToLiveStatus": "DISABLED"}
		if name := tables[0].ExpiryAttribute; name != "" {
			ttl = object{"TimeToLiveStatus": "ENABLED", "AttributeName": name}
		}
		return object{"TimeToLiveDescription": ttl}
	case "UpdateContinuousBackups", "DescribeContinuousBackups":
		recovery := object{"PointInTimeRecoveryStatus": "DISABLED"}
		return object{"ContinuousBackupsDescription": object{"ContinuousBackupsStatus": "DISABLED", "PointInTimeRecoveryDescription": recovery}}
	case "ListTagsOfResource":
		tags := []tag{}
		for _, key := range sorted(tables[0].Tags) {
			tags = append(tags, tag{key, tables[0].Tags[key]})
		}
		return object{"Tags": tags}
	}
	return object{}
}

// describe returns DynamoDB's TableDescription.
func describe(t *pb.Table, arnPrefix, status string) object {
	arn, s := arnPrefix+t.Name, settings(t.Settings)
	var definitions []definition
	keySchema := func(key []*pb.KeyPart) (elements []keyElement) {
		for i, part := range key {
			elements = append(elements, keyElement{part.Name, []string{"HASH", "RANGE"}[i]})
			if d := (definition{part.Name, typeNames[part.Type]}); !slices.Contains(definitions, d) {
				definitions = append(definitions, d)
			}
		}
		return elements
	}
	d := s.withThroughput("", status, object{
		"TableName": t.Name, "TableArn": arn, "TableId": tableID(t), "TableStatus": status, "KeySchema": keySchema(t.Key),
		"CreationDateTime": float64(t.CreatedMs) / 1000, "ItemCount": t.Items, "TableSizeBytes": t.Bytes,
		"BillingModeSummary": object{"BillingMode": cmp.Or(s[billingSetting], provisioned)}, "DeletionProtectionEnabled": t.Protected,
	})
	var indexes []object
	for _, x := range t.Indexes {
		projection := object{"ProjectionType": "KEYS_ONLY"}
		if x.All {
			projection = object{"ProjectionType": "ALL"}
		} else if len(x.Included) > 0 {
			projection = object{"ProjectionType": "INCLUDE", "NonKeyAttributes": x.Included}
		}
		indexes = append(indexes, s.withThroughput(x.Name, status, object{
			"IndexName": x.Name, "IndexArn": arn + "/index/" + x.Name, "IndexStatus": status,
			"KeySchema": keySchema(x.Key), "Projection": projection, "ItemCount": x.Items, "IndexSizeBytes": x.Bytes,
		}))
	}
	if indexes != nil {
		d["GlobalSecondaryIndexes"] = indexes
	}
	if class := s[classSetting]; class != "" {
		d["TableClassSummary"] = object{"TableClass": class}
	}
	d["AttributeDefinitions"] = definitions
	return d
}

// tableID returns a UUID that differs from that of an earlier table with the same name.
func tableID(t *pb.Table) string {
	id := sha256.Sum256(fmt.Append(nil, t.CreatedMs, "/", t.Name))
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80 // the UUID's version 4 and variant
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16])
}

// withThroughput adds the throughput to the description of an index, or of the table if index is "".
func (s settings) withThroughput(index, status string, d object) object {
	// Terraform expects these defaults of the warm throughput. It would take other values for a setting that it must change.
	read, write := "0", "0"
	warmRead, warmWrite := "12000", "4000"
	if s[billingSetting] == onDemand {
		limits := object{}
		for member, key := range map[string]string{"MaxReadRequestUnits": maxReadSetting, "MaxWriteRequestUnits": maxWriteSetting} {
			if n := s[key+index]; n != "" {
				limits[member] = json.Number(n)
			}
		}
		if len(limits) > 0 {
			d["OnDemandThroughput"] = limits
		}
	} else if r, w, ok := strings.Cut(s[capacitySetting+index], " "); ok {
		read, write = r, w
		warmRead, warmWrite = r, w
	}
	d["ProvisionedThroughput"] = object{"ReadCapacityUnits": json.Number(read), "WriteCapacityUnits": json.Number(write), "NumberOfDecreasesToday": 0}
	d["WarmThroughput"] = object{
		"ReadUnitsPerSecond":  json.Number(cmp.Or(s[warmReadSetting+index], warmRead)),
		"WriteUnitsPerSecond": json.Number(cmp.Or(s[warmWriteSetting+index], warmWrite)),
		"Status":              status,
	}
	return d
}
