package dynamodb

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	pb "shardstream/proto/shardstream/v1"
)

// This file parses the operations on tables and their tags. The messages and their order are DynamoDB's. A failed check,
// such as invalid or require, does not return, but ends the parsing.

// tableInput has the members that CreateTable and UpdateTable share.
type tableInput struct {
	settingsInput
	TableName                 *string
	AttributeDefinitions      []definition
	DeletionProtectionEnabled *bool
}

type (
	definition struct{ AttributeName, AttributeType string }
	keyElement struct{ AttributeName, KeyType string }
	tag        struct{ Key, Value string }
)

// schema collects the settings of a request, and the types of its key attributes.
type schema struct {
	settings settings
	types    map[string]pb.Value_Type
	used     map[string]bool
}

func (in *tableInput) parse(defaultBilling string) schema {
	s := schema{in.settings(defaultBilling), map[string]pb.Value_Type{}, map[string]bool{}}
	for i, d := range in.AttributeDefinitions {
		member := fmt.Sprintf("attributeDefinitions.%d.member.", i+1)
		checkText(member+"attributeName", d.AttributeName, 1, 255)
		if s.types[d.AttributeName] != 0 {
			invalid("Cannot have two attributes with the same name")
		}
		s.types[d.AttributeName] = pb.Value_Type(slices.Index(typeNames, enum(member+"attributeType", &d.AttributeType, "B", "N", "S")))
	}
	return s
}

func (s schema) key(in []keyElement) (key []*pb.KeyPart) {
	checkList("keySchema", in, 2)
	var names []string
	for i, e := range in {
		enum(fmt.Sprintf("keySchema.%d.member.keyType", i+1), &e.KeyType, "HASH", "RANGE")
		key = append(key, &pb.KeyPart{Name: e.AttributeName, Type: s.types[e.AttributeName]})
		names = append(names, e.AttributeName)
		s.used[e.AttributeName] = true
	}
	switch {
	case len(in) > len(s.types):
		invalid("Invalid KeySchema: Some index key attribute have no definition")
	case key[0].Type == 0 || key[len(key)-1].Type == 0:
		invalid(badParameter+"Some index key attributes are not defined in AttributeDefinitions. Keys: [%s], AttributeDefinitions: [%s]",
			strings.Join(names, ", "), strings.Join(sorted(s.types), ", "))
	case len(in) == 2 && names[0] == names[1]:
		invalid("Both the Hash Key and the Range Key element in the KeySchema have the same name")
	case in[0].KeyType != "HASH":
		invalid("Invalid KeySchema: The first KeySchemaElement is not a HASH key type")
	case len(in) == 2 && in[1].KeyType != "RANGE":
		invalid("Invalid KeySchema: The second KeySchemaElement is not a RANGE key type")
	}
	return key
}

type indexInput struct {
	throughputInput
	IndexName  *string
	KeySchema  []keyElement
	Projection *struct {
		ProjectionType   *string
		NonKeyAttributes []string
	}
}

func (s schema) index(in *indexInput) *pb.TableIndex {
	require("projection", in.Projection != nil)
	kind := enum("projection.projectionType", in.Projection.ProjectionType, "ALL", "INCLUDE", "KEYS_ONLY")
	x := &pb.TableIndex{Name: resourceName("indexName", in.IndexName), Key: s.key(in.KeySchema), All: kind == "ALL", Included: in.Projection.NonKeyAttributes}
	switch {
	case kind == "":
		invalid(badParameter + "Unknown ProjectionType: null")
	case kind == "INCLUDE":
		checkList("projection.nonKeyAttributes", x.Included, 20)
	case x.Included != nil:
		invalid(badParameter+"ProjectionType is %s, but NonKeyAttributes is specified", kind)
	}
	for _, name := range x.Included {
		checkText("projection.nonKeyAttributes", name, 1, 255)
	}
	s.settings.setThroughput(x.Name, in.throughputInput)
	return x
}

type createTableInput struct {
	tableInput
	KeySchema              []keyElement
	GlobalSecondaryIndexes []indexInput
	Tags                   []tag
}

const maxIndexes = 20

func (r *Request) createTable(in *createTableInput) {
	// The client library lifion-kinesis always asks for encryption, without an SSEType. The store encrypts nothing, but ignores
	// such a request so that the library works. The table's description shows no encryption, and an UpdateTable that asks for
	// encryption fails.
	if sse := in.SSESpecification; sse != nil && sse.SSEType == nil {
		sse.Enabled = false
	}
	t := &pb.Table{Name: r.table(in.TableName), Tags: parseTags(in.Tags), Protected: in.DeletionProtectionEnabled != nil && *in.DeletionProtectionEnabled}
	require("attributeDefinitions", in.AttributeDefinitions != nil)
	s := in.parse(provisioned)
	t.Key, t.Settings = s.key(in.KeySchema), s.settings
	switch indexes := in.GlobalSecondaryIndexes; {
	case s.settings[billingSetting] != onDemand && in.ProvisionedThroughput == nil:
		invalid(badParameter + "ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode is PROVISIONED")
	case indexes != nil && len(indexes) == 0:
		invalid(badParameter + "List of GlobalSecondaryIndexes is empty")
	case len(indexes) > maxIndexes:
		invalid(badParameter+"GlobalSecondaryIndex count exceeds the per-table limit of %d", maxIndexes)
	}
	for _, index := range in.GlobalSecondaryIndexes {
		x := s.index(&index)
		if slices.ContainsFunc(t.Indexes, func(other *pb.TableIndex) bool { return other.Name == x.Name }) {
			invalid(badParameter+"Duplicate index name: %s", x.Name)
		}
		t.Indexes = append(t.Indexes, x)
	}
	if len(s.used) != len(s.types) {
		invalid(badParameter + "Number of attributes in KeySchema does not exactly match number of attributes defined in AttributeDefinitions")
	}
	r.Lease.Call = &pb.LeaseRequest_CreateTable{CreateTable: t}
}

// change makes the request an update of a table, which the caller fills in.
func (r *Request) change(table *string) *pb.UpdateTable {
	u := &pb.UpdateTable{Name: r.table(table)}
	r.Lease.Call = &pb.LeaseRequest_UpdateTable{UpdateTable: u}
	return u
}

type updateTableInput struct {
	tableInput
	GlobalSecondaryIndexUpdates []struct {
		Create *indexInput
		Delete *struct{ IndexName *string }
		Update *struct {
			throughputInput
			IndexName *string
		}
	}
}

func (r *Request) updateTable(in *updateTableInput) {
	u, s := r.change(in.TableName), in.parse("")
	u.Settings, u.Protected = s.settings, in.DeletionProtectionEnabled
	if len(s.settings)+len(in.GlobalSecondaryIndexUpdates) == 0 && u.Protected == nil {
		invalid("At least one of ProvisionedThroughput, BillingMode, UpdateStreamEnabled, GlobalSecondaryIndexUpdates or SSESpecification or ReplicaUpdates is required")
	}
	if s.settings[billingSetting] == provisioned && in.ProvisionedThroughput == nil {
		invalid(badParameter + "ProvisionedThroughput must be specified when BillingMode is PROVISIONED")
	}
	for _, x := range in.GlobalSecondaryIndexUpdates {
		if x.Create == nil && x.Delete == nil && x.Update == nil {
			invalid(badParameter + "One of GlobalSecondaryIndexUpdate.Update, GlobalSecondaryIndexUpdate.Create, GlobalSecondaryIndexUpdate.Delete must not be null")
		}
		if x.Update != nil {
			name := resourceName("indexName", x.Update.IndexName)
			if x.Update.throughputInput == (throughputInput{}) {
				invalid(badParameter+"One of ProvisionedThroughput, OnDemandThroughput or WarmThroughput must be specified for index: %s", name)
			}
			s.settings.setThroughput(name, x.Update.throughputInput)
		}
		if x.Create != nil {
			u.CreateIndexes = append(u.CreateIndexes, s.index(x.Create))
		}
		if x.Delete != nil {
			u.DeleteIndexes = append(u.DeleteIndexes, resourceName("indexName", x.Delete.IndexName))
		}
		if len(u.CreateIndexes)+len(u.DeleteIndexes) > 1 {
			fail("LimitExceededException", "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously per table")
		}
	}
}

type nameInput struct{ TableName *string }

func (r *Request) describeTable(in *nameInput) {
	r.Lease.Call = &pb.LeaseRequest_DescribeTable{DescribeTable: r.table(in.TableName)}
}

func (r *Request) deleteTable(in *nameInput) {
	r.Lease.Call = &pb.LeaseRequest_DeleteTable{DeleteTable: r.table(in.TableName)}
}

type listInput struct {
	ExclusiveStartTableName *string
	Limit                   *int64
}

func (r *Request) listTables(in *listInput) {
	r.limit = cmp.Or(int(number("limit", in.Limit, 1, 100)), 100)
	if in.ExclusiveStartTableName != nil {
		r.after = resourceName("exclusiveStartTableName", in.ExclusiveStartTableName)
	}
	r.Lease.Call = &pb.LeaseRequest_ListTables{ListTables: true}
}

type timeToLiveInput struct {
	TableName               *string
	TimeToLiveSpecification *struct {
		AttributeName *string
		Enabled       *bool
	}
}

func (r *Request) updateTimeToLive(in *timeToLiveInput) {
	u, spec := r.change(in.TableName), in.TimeToLiveSpecification
	require("timeToLiveSpecification", spec != nil)
	require("timeToLiveSpecification.enabled", spec.Enabled != nil)
	require("timeToLiveSpecification.attributeName", spec.AttributeName != nil)
	checkText("timeToLiveSpecification.attributeName", *spec.AttributeName, 1, 255)
	u.TimeToLive = &pb.TimeToLive{Attribute: *spec.AttributeName, Enabled: *spec.Enabled}
}

type arnInput struct{ ResourceArn string }

// name returns the table's name. The operations on tags accept any account in an ARN.
func (in arnInput) name() *string {
	m := tableARN.FindStringSubmatch(in.ResourceArn)
	if m == nil {
		invalid("Invalid TableArn: Invalid ResourceArn provided as input %s", in.ResourceArn)
	}
	return &m[2]
}

func parseTags(in []tag) map[string]string {
	tags := map[string]string{}
	for i, t := range in {
		checkText(fmt.Sprintf("tags.%d.member.key", i+1), t.Key, 1, 128)
		checkText(fmt.Sprintf("tags.%d.member.value", i+1), t.Value, 0, 256)
		if strings.HasPrefix(strings.ToLower(t.Key), "aws:") {
			invalid(badParameter+"Tag keys that begin with aws: are reserved. Key: %s", t.Key)
		}
		tags[t.Key] = t.Value
	}
	return tags
}

type tagInput struct {
	arnInput
	Tags []tag
}

func (r *Request) tag(in *tagInput) {
	r.change(in.name()).Tags = parseTags(in.Tags)
	require("tags", in.Tags != nil)
	if len(in.Tags) == 0 {
		invalid("Atleast one Tag needs to be provided as Input.")
	}
}

type untagInput struct {
	arnInput
	TagKeys []string
}

func (r *Request) untag(in *untagInput) {
	r.change(in.name()).RemoveTags = in.TagKeys
	require("tagKeys", in.TagKeys != nil)
	if len(in.TagKeys) == 0 {
		invalid("Atleast one Tag Key needs to be provided as Input.")
	}
}

func (r *Request) listTags(in *arnInput) { r.describeTable(&nameInput{in.name()}) }
