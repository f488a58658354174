package dynamodb

import (
	"math"

	pb "shardstream/proto/shardstream/v1"
)

// This file parses GetItem, Scan and Query. Each accepts expressions, or DynamoDB's legacy parameters, but no mix of both.
// A failed check, such as invalid or require, does not return, but ends the parsing.

type readInput struct {
	TableName, ProjectionExpression, ReturnConsumedCapacity *string

	AttributesToGet          []string
	ExpressionAttributeNames map[string]string
	ConsistentRead           bool // every read is consistent
}

// read returns the parser of a read and its projection.
func (r *Request) read(in *readInput, values item, expressions, legacy []member) (*parser, []*pb.Path) {
	r.report(reportInput{ReturnConsumedCapacity: in.ReturnConsumedCapacity})
	p := r.newParser(in.ExpressionAttributeNames, values,
		append([]member{{"ProjectionExpression", in.ProjectionExpression != nil}}, expressions...),
		append([]member{{"AttributesToGet", in.AttributesToGet != nil}}, legacy...))
	if in.ProjectionExpression != nil {
		return p, p.projection(*in.ProjectionExpression)
	}
	return p, legacyProjection(in.AttributesToGet)
}

type getInput struct {
	readInput
	Key item
}

func (r *Request) getItem(in *getInput) {
	table := r.table(in.TableName)
	require("key", in.Key != nil)
	p, projection := r.read(&in.readInput, nil, nil, nil)
	p.finish()
	r.Lease.Call = &pb.LeaseRequest_Get{Get: &pb.GetItem{Table: table, Key: in.Key.parse(0), Projection: projection}}
}

type searchInput struct {
	readInput
	IndexName, Select, FilterExpression, ConditionalOperator *string

	ExclusiveStartKey, ExpressionAttributeValues item
	Limit                                        *int64
}

// search parses what Scan and Query share. The caller finishes the parser.
func (r *Request) search(in *searchInput, filter map[string]comparison, key, legacyKey member) (p *parser, s *pb.SearchItems) {
	s = &pb.SearchItems{Table: r.table(in.TableName), Limit: uint32(number("limit", in.Limit, 1, math.MaxInt32))}
	r.Lease.Call = &pb.LeaseRequest_Search{Search: s}
	p, s.Projection = r.read(&in.readInput, in.ExpressionAttributeValues,
		[]member{{"FilterExpression", in.FilterExpression != nil}, key},
		[]member{{r.op + "Filter", filter != nil}, {"ConditionalOperator", in.ConditionalOperator != nil}, legacyKey})
	s.Filter = legacyCondition(filter, in.ConditionalOperator)
	if in.FilterExpression != nil {
		s.Filter = p.condition("FilterExpression", *in.FilterExpression)
	}
	if in.ExclusiveStartKey != nil {
		s.After = in.ExclusiveStartKey.parse(0)
	}
	if in.IndexName != nil {
		s.Index = resourceName("indexName", in.IndexName)
		if in.ConsistentRead {
			invalid("Consistent reads are not supported on global secondary indexes")
		}
	}
	selected := enum("select", in.Select, "SPECIFIC_ATTRIBUTES", "COUNT", "ALL_ATTRIBUTES", "ALL_PROJECTED_ATTRIBUTES")
	switch {
	case selected == "":
	case selected == "SPECIFIC_ATTRIBUTES":
		if s.Projection == nil {
			invalid("Must specify the AttributesToGet or ProjectionExpression when choosing to get SPECIFIC_ATTRIBUTES")
		}
	case in.AttributesToGet != nil:
		invalid("Cannot specify the AttributesToGet when choosing to get %s", selected)
	case in.ProjectionExpression != nil:
		invalid("Cannot specify the ProjectionExpression when choosing to get %s", selected)
	case selected == "ALL_PROJECTED_ATTRIBUTES" && s.Index == "":
		invalid("ALL_PROJECTED_ATTRIBUTES can be used only when Querying using an IndexName")
	}
	s.CountOnly, s.AllAttributes = selected == "COUNT", selected == "ALL_ATTRIBUTES"
	return p, s
}

type scanInput struct {
	searchInput
	ScanFilter             map[string]comparison
	Segment, TotalSegments *int64
}

func (r *Request) scan(in *scanInput) {
	p, s := r.search(&in.searchInput, in.ScanFilter, member{}, member{})
	p.finish()
	s.Segment = uint32(number("segment", in.Segment, 0, 999_999))
	s.Segments = uint32(number("totalSegments", in.TotalSegments, 1, 1_000_000))
	switch {
	case in.Segment == nil && in.TotalSegments == nil:
	case in.TotalSegments == nil:
		invalid("The TotalSegments parameter is required but was not present in the request when Segment parameter is present")
	case in.Segment == nil:
		invalid("The Segment parameter is required but was not present in the request when parameter TotalSegments is present")
	case s.Segment >= s.Segments:
		invalid("The Segment parameter is zero-based and must be less than parameter TotalSegments: Segment: %d is not less than TotalSegments: %d", s.Segment, s.Segments)
	}
}

type queryInput struct {
	searchInput
	QueryFilter, KeyConditions map[string]comparison
	KeyConditionExpression     *string
	ScanIndexForward           *bool
}

func (r *Request) query(in *queryInput) {
	modern := in.KeyConditionExpression != nil
	// KeyConditions is the only legacy parameter that may stand beside other expressions.
	p, s := r.search(&in.searchInput, in.QueryFilter, member{"KeyConditionExpression", modern}, member{"KeyConditions", modern && in.KeyConditions != nil})
	var terms []*pb.Expression
	if modern {
		terms = appendKeyTerms(nil, p.condition("KeyConditionExpression", *in.KeyConditionExpression))
	} else if in.KeyConditions == nil {
		invalid("Either the KeyConditions or KeyConditionExpression parameter must be specified in the request.")
	}
	p.finish()
	if n := len(terms) + len(in.KeyConditions); n < 1 || n > 2 {
		invalid("Conditions can be of length 1 or 2 only")
	}
	for _, name := range sorted(in.KeyConditions) {
		term := in.KeyConditions[name].parse(name)
		if _, ok := mirrored[term.Kind]; !ok {
			invalid("Attempted conditional constraint is not an indexable operation")
		}
		terms = append(terms, term)
	}
	s.KeyCondition = join(pb.Expression_KIND_AND, terms)
	s.Backward = in.ScanIndexForward != nil && !*in.ScanIndexForward
}
