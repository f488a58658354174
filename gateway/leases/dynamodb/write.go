package dynamodb

import pb "shardstream/proto/shardstream/v1"

// writeInput has the members of every write, alone or in a transaction.
type writeInput struct {
	TableName, ConditionExpression      *string
	ExpressionAttributeNames            map[string]string
	ExpressionAttributeValues           item
	ReturnValuesOnConditionCheckFailure *string
}

// singleInput has the members of every write outside a transaction.
type singleInput struct {
	reportInput
	Expected                          map[string]expectation
	ConditionalOperator, ReturnValues *string
}

type putInput struct {
	writeInput
	Item item
}

type keyInput struct {
	writeInput
	Key item
}

type updateInput struct {
	keyInput
	UpdateExpression *string
}

// anyWrite is the input of UpdateItem, which can hold every other write. A put has its item in Key.
type anyWrite struct {
	updateInput
	singleInput
	AttributeUpdates map[string]attributeUpdate
}

func (in keyInput) with(single singleInput) *anyWrite {
	return &anyWrite{updateInput: updateInput{keyInput: in}, singleInput: single}
}

func (in putInput) with(single singleInput) *anyWrite {
	require("item", in.Item != nil)
	return keyInput{in.writeInput, in.Item}.with(single)
}

type putItemInput struct {
	putInput
	singleInput
}

type deleteItemInput struct {
	keyInput
	singleInput
}

func (r *Request) putItem(in *putItemInput) { r.write(pb.WriteItem_KIND_PUT, in.with(in.singleInput)) }

func (r *Request) updateItem(in *anyWrite) { r.write(pb.WriteItem_KIND_UPDATE, in) }

func (r *Request) deleteItem(in *deleteItemInput) {
	r.write(pb.WriteItem_KIND_DELETE, in.with(in.singleInput))
}

// write adds a write to the request.
func (r *Request) write(kind pb.WriteItem_Kind, in *anyWrite) {
	w := &pb.WriteItem{Kind: kind, Table: r.table(in.TableName)}
	require("key", in.Key != nil)
	r.report(in.reportInput)
	returns := enum("returnValues", in.ReturnValues, "ALL_NEW", "UPDATED_OLD", "ALL_OLD", "NONE", "UPDATED_NEW")
	w.Returns = pb.WriteItem_Return(pb.WriteItem_Return_value["RETURN_"+returns])
	w.OldOnFailure = enum("returnValuesOnConditionCheckFailure", in.ReturnValuesOnConditionCheckFailure, "ALL_OLD", "NONE") == "ALL_OLD"
	w.Item = in.Key.parse(0)
	if kind != pb.WriteItem_KIND_UPDATE && w.Returns > pb.WriteItem_RETURN_ALL_OLD {
		invalid("ReturnValues can only be ALL_OLD or NONE")
	}
	p := r.newParser(in.ExpressionAttributeNames, in.ExpressionAttributeValues,
		[]member{{"UpdateExpression", in.UpdateExpression != nil}, {"ConditionExpression", in.ConditionExpression != nil}},
		[]member{{"AttributeUpdates", in.AttributeUpdates != nil}, {"Expected", in.Expected != nil}, {"ConditionalOperator", in.ConditionalOperator != nil}})
	checkEntries(len(in.AttributeUpdates))
	for _, name := range sorted(in.AttributeUpdates) {
		w.Updates = append(w.Updates, in.AttributeUpdates[name].parse(name))
	}
	w.Condition = legacyCondition(in.Expected, in.ConditionalOperator)
	if in.UpdateExpression != nil {
		w.Updates = p.update(*in.UpdateExpression)
	}
	if in.ConditionExpression != nil {
		w.Condition = p.condition("ConditionExpression", *in.ConditionExpression)
	}
	p.finish()
	if r.Lease.Call == nil {
		r.Lease.Call = &pb.LeaseRequest_Write{Write: &pb.WriteItems{}}
	}
	all := r.Lease.GetWrite()
	all.Writes = append(all.Writes, w)
}

type batchInput struct {
	reportInput
	RequestItems map[string][]struct {
		PutRequest    *struct{ Item item }
		DeleteRequest *struct{ Key item }
	}
}

const maxBatch = 25

// batch makes one call of all writes. So all of them succeed or none, and none is unprocessed.
func (r *Request) batch(in *batchInput) {
	require("requestItems", in.RequestItems != nil)
	checkList("requestItems", sorted(in.RequestItems), maxBatch)
	r.report(in.reportInput)
	for _, table := range sorted(in.RequestItems) {
		writes, target := in.RequestItems[table], writeInput{TableName: &table}
		checkList("requestItems."+table, writes, maxBatch)
		if len(r.Lease.GetWrite().GetWrites())+len(writes) > maxBatch {
			invalid("Too many items requested for the BatchWriteItem call")
		}
		for _, w := range writes {
			switch {
			case (w.PutRequest == nil) == (w.DeleteRequest == nil):
				invalid("A WriteRequest must contain exactly one of PutRequest or DeleteRequest")
			case w.PutRequest != nil:
				r.write(pb.WriteItem_KIND_PUT, putInput{target, w.PutRequest.Item}.with(singleInput{}))
			default:
				r.write(pb.WriteItem_KIND_DELETE, keyInput{target, w.DeleteRequest.Key}.with(singleInput{}))
			}
		}
	}
}

type transactInput struct {
	reportInput
	ClientRequestToken *string
	TransactItems      []struct {
		ConditionCheck, Delete *keyInput
		Put                    *putInput
		Update                 *updateInput
	}
}

func (r *Request) transact(in *transactInput) {
	checkList("transactItems", in.TransactItems, 100)
	r.report(in.reportInput)
	for i, t := range in.TransactItems {
		if t.ConditionCheck != nil {
			require("conditionExpression", t.ConditionCheck.ConditionExpression != nil)
			r.write(pb.WriteItem_KIND_CHECK, t.ConditionCheck.with(singleInput{}))
		}
		if t.Put != nil {
			r.write(pb.WriteItem_KIND_PUT, t.Put.with(singleInput{}))
		}
		if t.Delete != nil {
			r.write(pb.WriteItem_KIND_DELETE, t.Delete.with(singleInput{}))
		}
		if t.Update != nil {
			require("updateExpression", t.Update.UpdateExpression != nil)
			r.write(pb.WriteItem_KIND_UPDATE, &anyWrite{updateInput: *t.Update})
		}
		if len(r.Lease.GetWrite().GetWrites()) != i+1 {
			invalid("TransactItems can only contain one of Check, Put, Update or Delete")
		}
	}
	all := r.Lease.GetWrite()
	all.Transaction = true
	if in.ClientRequestToken != nil {
		all.Token = *in.ClientRequestToken
		checkText("clientRequestToken", all.Token, 1, 36)
	}
}
