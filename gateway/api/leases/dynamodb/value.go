package dynamodb

import (
	"bytes"
	"slices"
	"strings"

	"shardstream/internal/leasestore"
	pb "shardstream/proto/shardstream/v1"
)

// maxDepth is DynamoDB's limit for the levels of a value and the steps of a path.
const maxDepth = 32

var typeNames = []string{"", "S", "N", "B", "BOOL", "NULL", "SS", "NS", "BS", "L", "M"} // by pb.Value_Type

// item is an item, or the content of a map, in DynamoDB's JSON.
type item map[string]*value

// value is DynamoDB's AttributeValue. Exactly one field must be set, and its name is the value's type.
type value struct {
	S, N       *string
	B          *[]byte
	BOOL, NULL *bool
	SS, NS     *[]string
	BS         *[][]byte
	L          *[]*value
	M          item
}

// parse returns the canonical item. depth counts the maps and lists around its values.
func (in item) parse(depth int) *pb.Item {
	out := &pb.Item{Attributes: make([]*pb.Attribute, len(in))}
	for i, name := range sorted(in) {
		out.Attributes[i] = &pb.Attribute{Name: attributeName(name), Value: in[name].parse(depth)}
	}
	return out
}

func attributeName(name string) string {
	if name == "" {
		invalid(badParameter + "Empty attribute name")
	}
	if len(name) > 65535 {
		invalid(badParameter + "Attribute name is too large, must be less than 65536 bytes")
	}
	return name
}

func (in *value) kind() (t pb.Value_Type) {
	if in == nil {
		in = &value{}
	}
	isSet := [...]bool{ // in the order of pb.Value_Type
		in.S != nil, in.N != nil, in.B != nil, in.BOOL != nil, in.NULL != nil,
		in.SS != nil, in.NS != nil, in.BS != nil, in.L != nil, in.M != nil,
	}
	for i, set := range isSet {
		if set && t != 0 {
			invalid("Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported datatypes")
		} else if set {
			t = pb.Value_Type(i + 1)
		}
	}
	return t
}

func (in *value) parse(depth int) *pb.Value {
	if depth >= maxDepth {
		invalid("Nesting Levels have exceeded supported limits")
	}
	v := &pb.Value{Type: in.kind()}
	switch v.Type {
	case pb.Value_TYPE_S:
		v.Scalar = []byte(*in.S)
	case pb.Value_TYPE_N:
		v.Scalar = parseNumber(*in.N)
	case pb.Value_TYPE_B:
		v.Scalar = *in.B
	case pb.Value_TYPE_BOOL:
		v.Truth = *in.BOOL
	case pb.Value_TYPE_NULL:
		if !*in.NULL {
			invalid(badParameter + "Null attribute value types must have the value of true")
		}
	case pb.Value_TYPE_SS:
		for _, s := range *in.SS {
			v.Members = append(v.Members, []byte(s))
		}
		if !sortSet(v.Members, "An string set  may not be empty") {
			invalid(badParameter+"Input collection [%s] contains duplicates.", strings.Join(*in.SS, ", "))
		}
	case pb.Value_TYPE_NS:
		for _, s := range *in.NS {
			v.Members = append(v.Members, parseNumber(s))
		}
		if !sortSet(v.Members, "An number set  may not be empty") {
			invalid("Input collection contains duplicates")
		}
	case pb.Value_TYPE_BS:
		v.Members = *in.BS
		if !sortSet(v.Members, "Binary sets should not be empty") {
			invalid(badParameter + "Input collection of type BS contains duplicates.")
		}
	case pb.Value_TYPE_L:
		for _, element := range *in.L {
			v.List = append(v.List, element.parse(depth+1))
		}
	case pb.Value_TYPE_M:
		v.Map = in.M.parse(depth + 1)
	default:
		invalid("Supplied AttributeValue is empty, must contain exactly one of the supported datatypes")
	}
	return v
}

func parseNumber(s string) []byte {
	n, f := leasestore.ParseNumber(s)
	if f != nil {
		fail(f.Code, "%s", f.Message)
	}
	return n
}

// sortSet sorts members and reports whether they are distinct.
func sortSet(members [][]byte, ifEmpty string) bool {
	if len(members) == 0 {
		invalid(badParameter+"%s", ifEmpty)
	}
	slices.SortFunc(members, bytes.Compare)
	return len(slices.CompactFunc(members, bytes.Equal)) == len(members)
}

var (
	textTypes    = []pb.Value_Type{pb.Value_TYPE_S, pb.Value_TYPE_B}
	orderedTypes = []pb.Value_Type{pb.Value_TYPE_S, pb.Value_TYPE_N, pb.Value_TYPE_B}
	setTypes     = []pb.Value_Type{pb.Value_TYPE_SS, pb.Value_TYPE_NS, pb.Value_TYPE_BS}
)

// accepts reports whether the action ADD or DELETE can take v.
func accepts(action string, v *pb.Value) bool {
	return slices.Contains(setTypes, v.Type) || (action == "ADD" && v.Type == pb.Value_TYPE_N)
}

func greater(a, b *pb.Value) bool {
	order, ok := leasestore.Compare(a, b)
	return ok && order > 0
}
