package dynamodb

import pb "shardstream/proto/shardstream/v1"

// This file translates PutItem, UpdateItem, DeleteItem, BatchWriteItem and TransactWriteItems. Each has its own input type, so
// that the decoder refuses the fields of the others. All convert their input to values of the type write.
//
// A failed check does not return: require, invalid and the other checks panic, and Parse recovers.

// commonInput has the fields of every write, alone or in a transaction.
type commonInput struct {
	TableName, ConditionExpression      *string
	ExpressionAttributeNames            map[string]string
	ExpressionAttributeValues           item
	ReturnValuesOnConditionCheckFailure *string
}

// singleInput has the fields that only PutItem, UpdateItem and DeleteItem have.
type singleInput struct {
	reportInput
	Expected                          map[string]expectation
	ConditionalOperator, ReturnValues *string
}

// A write is one unchecked change or condition check of an item.
type write struct {
	kind pb.WriteItem_Kind
	item item // the whole item of a put, and otherwise its key
	commonInput
	singleInput
	updateExpression *string
	attributeUpdates map[string]attributeUpdate
}

type putItemInput struct {
	commonInput
	singleInput
	Item item
}

func (r *Request) putItem(in *putItemInput) {
	r.addWrite(write{kind: pb.WriteItem_KIND_PUT, item: in.Item, commonInput: in.commonInput, singleInput: in.singleInput})
}

type updateItemInput struct {
	commonInput
	singleInput
	Key              item
	UpdateExpression *string
	AttributeUpdates map[string]attributeUpdate
}

func (r *Request) updateItem(in *updateItemInput) {
	r.addWrite(write{
		kind: pb.WriteItem_KIND_UPDATE, item: in.Key, commonInput: in.commonInput, singleInput: in.singleInput,
		updateExpression: in.UpdateExpression, attributeUpdates: in.AttributeUpdates,
	})
}

type deleteItemInput struct {
	commonInput
	singleInput
	Key item
}

func (r *Request) deleteItem(in *deleteItemInput) {
	r.addWrite(write{kind: pb.WriteItem_KIND_DELETE, item: in.Key, commonInput: in.commonInput, singleInput: in.singleInput})
}

// addWrite checks a write, and adds it to the request. The order of the checks decides which fault a client sees first.
func (r *Request) addWrite(in write) {
	if in.kind == pb.WriteItem_KIND_PUT {
		require("item", in.item != nil)
	}
	w := &pb.WriteItem{Kind: in.kind, Table: r.table(in.TableName)}
	require("key", in.item != nil)
	r.report(in.reportInput)

	returns := enum("returnValues", in.ReturnValues, "ALL_NEW", "UPDATED_OLD", "ALL_OLD", "NONE", "UPDATED_NEW")
	returnsOnFailure := enum("returnValuesOnConditionCheckFailure", in.ReturnValuesOnConditionCheckFailure, "ALL_OLD", "NONE")
	w.Returns = pb.WriteItem_Return(pb.WriteItem_Return_value["RETURN_"+returns])
	w.OldOnFailure = returnsOnFailure == "ALL_OLD"
	w.Item = in.item.parse(0)
	if in.kind != pb.WriteItem_KIND_UPDATE && w.Returns > pb.WriteItem_RETURN_ALL_OLD {
		invalid("ReturnValues can only be ALL_OLD or NONE")
	}
	w.Updates, w.Condition = r.parseUpdatesAndCondition(in)

	if r.Lease.Call == nil {
		r.Lease.Call = &pb.LeaseRequest_Write{Write: &pb.WriteItems{}}
	}
	all := r.Lease.GetWrite()
	all.Writes = append(all.Writes, w)
}

// parseUpdatesAndCondition reads either a write's expressions or DynamoDB's legacy parameters. The parser refuses a mix.
func (r *Request) parseUpdatesAndCondition(in write) (updates []*pb.ItemUpdate, condition *pb.Expression) {
	expressions := []member{{"UpdateExpression", in.updateExpression != nil}, {"ConditionExpression", in.ConditionExpression != nil}}
	legacy := []member{
		{"AttributeUpdates", in.attributeUpdates != nil}, {"Expected", in.Expected != nil}, {"ConditionalOperator", in.ConditionalOperator != nil},
	}
	p := r.newParser(in.ExpressionAttributeNames, in.ExpressionAttributeValues, expressions, legacy)

	checkEntries(len(in.attributeUpdates))
	for _, name := range sorted(in.attributeUpdates) {
		updates = append(updates, in.attributeUpdates[name].parse(name))
	}
	condition = legacyCondition(in.Expected, in.ConditionalOperator)

	if in.updateExpression != nil {
		updates = p.update(*in.updateExpression)
	}
	if in.ConditionExpression != nil {
		condition = p.condition("ConditionExpression", *in.ConditionExpression)
	}
	p.finish()
	return updates, condition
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
		writes, target := in.RequestItems[table], commonInput{TableName: &table}
		checkList("requestItems."+table, writes, maxBatch)
		if len(r.Lease.GetWrite().GetWrites())+len(writes) > maxBatch {
			invalid("Too many items requested for the BatchWriteItem call")
		}
		for _, w := range writes {
			switch {
			case (w.PutRequest == nil) == (w.DeleteRequest == nil):
				invalid("A WriteRequest must contain exactly one of PutRequest or DeleteRequest")
			case w.PutRequest != nil:
				r.addWrite(write{kind: pb.WriteItem_KIND_PUT, item: w.PutRequest.Item, commonInput: target})
			default:
				r.addWrite(write{kind: pb.WriteItem_KIND_DELETE, item: w.DeleteRequest.Key, commonInput: target})
			}
		}
	}
}

type transactInput struct {
	reportInput
	ClientRequestToken *string
	TransactItems      []struct {
		ConditionCheck, Delete *struct {
			commonInput
			Key item
		}
		Put *struct {
			commonInput
			Item item
		}
		Update *struct {
			commonInput
			Key              item
			UpdateExpression *string
		}
	}
}

func (r *Request) transact(in *transactInput) {
	checkList("transactItems", in.TransactItems, 100)
	r.report(in.reportInput)
	for i, t := range in.TransactItems {
		if w := t.ConditionCheck; w != nil {
			require("conditionExpression", w.ConditionExpression != nil)
			r.addWrite(write{kind: pb.WriteItem_KIND_CHECK, item: w.Key, commonInput: w.commonInput})
		}
		if w := t.Put; w != nil {
			r.addWrite(write{kind: pb.WriteItem_KIND_PUT, item: w.Item, commonInput: w.commonInput})
		}
		if w := t.Delete; w != nil {
			r.addWrite(write{kind: pb.WriteItem_KIND_DELETE, item: w.Key, commonInput: w.commonInput})
		}
		if w := t.Update; w != nil {
			require("updateExpression", w.UpdateExpression != nil)
			r.addWrite(write{kind: pb.WriteItem_KIND_UPDATE, item: w.Key, commonInput: w.commonInput, updateExpression: w.UpdateExpression})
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
