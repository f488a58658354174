package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"shardstream/admin/mirrorcheck"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/delivery/mirrors/restrict"
	"shardstream/metadata"
)

// This file reads the restrictions of a mirror's source: the resource policies of the stream and of its consumers. It tells
// a source that hides them, whose mirror must withhold its records, from an outage, which changes nothing.

// codeDenied begins the codes with which a source refuses a caller that it knows.
const codeDenied = "AccessDenied"

// codeUnknownOperation means that the source lacks a feature, as an emulator may.
const codeUnknownOperation = "UnknownOperationException"

// codeInUse means that the stream or a consumer is not ACTIVE for the moment.
const codeInUse = "ResourceInUseException"

// HidesRestrictions reports whether a working source refuses to show its restrictions, or is unable to.
func HidesRestrictions(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && (e.hidesRestrictions || strings.HasPrefix(e.code, codeDenied))
}

// Restrictions returns the policies of the stream, and of the consumers that the mirror has too. It prefers a Shardstream
// source's inventory, which takes one call and also has the queues.
func (s *Stream) Restrictions(ctx context.Context, described Summary, local definition.Set) (restrict.Source, error) {
	// If the inventory is unavailable or describes another stream, the Kinesis API decides. For "new", see Stream.request.
	if described.IsShardstream {
		inventory, err := s.inventory(ctx, "?only=definitions")
		if err == nil && inventory.Definitions != nil && inventory.CheckSourceOf(cmp.Or(s.MirrorID, "new"), described.CreatedMs) == nil {
			return restrict.Source{Set: *inventory.Definitions, IsComplete: true}, inventory.HiddenRestrictions(local)
		}
	}
	set, err := s.publicRestrictions(ctx, cmp.Or(described.ARN, s.arn), local)
	return restrict.Source{Set: set}, s.classifyRefusal(ctx, err)
}

// classifyRefusal returns err, and marks it for HidesRestrictions if no retry would fix it. The mark makes the mirror withhold
// its records. So classifyRefusal first confirms that the source still works, because a deleted stream, an expired key or the
// proxy of a lost site must not end the reads of a mirror.
func (s *Stream) classifyRefusal(ctx context.Context, err error) error {
	e, ok := errors.AsType[*Error](err)
	if !ok || e.transient || e.Throttled || e.code == codeInUse || HidesRestrictions(err) {
		return err
	}
	if _, outage := s.Describe(ctx); outage != nil {
		return outage
	}
	e.hidesRestrictions = true
	return err
}

// HiddenRestrictions returns an error if an inventory with definitions hides restrictions that a mirror needs.
func (i Inventory) HiddenRestrictions(local definition.Set) error {
	if i.Definitions.Withholds {
		return &Error{Text: "the source is a mirror that withholds its records", hidesRestrictions: true}
	}
	denied := func(op, about string) error {
		return &Error{Text: fmt.Sprintf("%s kinesis:%s on the %s at the source", mirrorcheck.SourceDenies, op, about), code: codeDenied}
	}
	about := "stream " + i.Definitions.Stream
	for _, r := range local.Resources {
		counterpart, _ := i.Definitions.Find(r.Kind, r.Name)
		switch {
		case slices.Contains(counterpart.Hidden, definition.Policy) && r.Kind == definition.KindStream:
			return denied("GetResourcePolicy", about)
		case slices.Contains(counterpart.Hidden, definition.Policy):
			return denied("GetResourcePolicy", r.Kind+"s of the "+about)
		case r.IsDelivery() && r.CanHavePolicy() && slices.Contains(i.Hidden, r.Kind):
			kind, _ := metadata.KindOf(r.Kind)
			return denied(kind.DescribeAction, about)
		}
	}
	if slices.Contains(i.Hidden, definition.KindFanOut) {
		return denied("ListStreamConsumers", about)
	}
	return nil
}

// publicRestrictions asks through the Kinesis API.
func (s *Stream) publicRestrictions(ctx context.Context, arn string, local definition.Set) (set definition.Set, _ error) {
	parts := strings.SplitN(arn, ":", 6)
	if len(parts) < 6 || parts[4] == "" {
		return set, &Error{Text: "the source does not report the stream's ARN, which kinesis:GetResourcePolicy needs"}
	}
	set.Account, set.Stream = parts[4], s.Name
	policy, err := s.policy(ctx, arn, "stream "+s.Name)
	if err != nil {
		return set, err
	}
	set.Resources = []definition.Resource{{Kind: definition.KindStream, Policy: policy}}
	consumers, err := s.listConsumers(ctx, arn)
	if err != nil && refusalIn(err).code != codeUnknownOperation {
		return set, err
	}
	for _, c := range consumers {
		if _, found := local.Find(definition.KindFanOut, c.ConsumerName); !found {
			continue
		}
		r := definition.Resource{Kind: definition.KindFanOut, Name: c.ConsumerName, ID: c.ConsumerARN[strings.LastIndexByte(c.ConsumerARN, '/')+1:]}
		r.Policy, err = s.policy(ctx, c.ConsumerARN, "fan-out consumers of the stream "+s.Name)
		if IsGone(err) { // it was deregistered after the listing
			continue
		}
		if err != nil {
			return set, err
		}
		set.Resources = append(set.Resources, r)
	}
	return set, nil
}

// policy returns the policy of a resource, or "" if it has none.
func (s *Stream) policy(ctx context.Context, arn, about string) (string, error) {
	var out struct{ Policy *string }
	r := request{api: kinesisAPI, op: "GetResourcePolicy", about: about, in: map[string]any{"ResourceARN": arn}}
	switch err := s.call(ctx, r, &out); {
	case refusalIn(err).code == codeUnknownOperation:
		return "", nil
	case err != nil:
		return "", err
	case out.Policy == nil: // it would pass for a deleted policy
		return "", r.misfit()
	case *out.Policy == "{}":
		return "", nil
	}
	return *out.Policy, nil
}
