package console

import (
	"net/http"
	"strconv"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/operation/faults"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
)

// This file has the routes that list, inject and clear the faults with which users test their applications.

var errFaultsOff = refuse(http.StatusForbidden, "FaultsNotAllowed", "This gateway allows no faults. Start it with --allow-faults, or use 'shardstream playground'.")

func listFaults(c *operation.Call, _ Request) (any, *kinesis.Error) {
	return c.Config.Faults.Status(), nil
}

func injectFault(c *operation.Call, r Request) (any, *kinesis.Error) {
	if c.Config.Faults == nil {
		return nil, errFaultsOff
	}
	var spec faults.Spec
	if failure := r.Decode(&spec); failure != nil {
		return nil, failure
	}
	if spec.Stream != "" {
		if v, account := (address.Stream{Name: spec.Stream}).Find(c.Metacache.Load()); v == nil {
			return nil, kinesis.StreamNotFound(spec.Stream, account)
		}
	}
	fault, err := c.Config.Faults.Add(spec)
	if err != nil {
		return nil, kinesis.InvalidArgument("Cannot inject the fault: " + err.Error() + ".")
	}
	auditFaults(c, fault)
	return fault, nil
}

// clearFaults ends the fault that the path names, or all faults. An unknown id is no error, because
// the fault may have just expired.
func clearFaults(c *operation.Call, r Request) (any, *kinesis.Error) {
	if c.Config.Faults == nil {
		return nil, errFaultsOff
	}
	id := r.Path["id"]
	ended, err := c.Config.Faults.Clear(func(f faults.Fault) bool { return id == "" || id == strconv.Itoa(f.ID) })
	auditFaults(c, ended...)
	if err != nil {
		return nil, refuse(http.StatusServiceUnavailable, kinesis.CodeServiceUnavailable, "Cannot end a fault: %v.", err)
	}
	return map[string]any{"ended": append([]faults.Fault{}, ended...)}, nil
}

func auditFaults(c *operation.Call, list ...faults.Fault) {
	var names []string
	for _, f := range list {
		names = append(names, string(f.Kind)+"/"+f.Target())
	}
	c.AuditResources("fault", names)
}
