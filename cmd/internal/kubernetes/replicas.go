package kubernetes

import (
	"context"
	"fmt"
	"net/http"
)

// workload is the state of a StatefulSet or a Deployment.
type workload struct {
	Spec     struct{ Replicas int }
	Metadata struct {
		// ManagedFields has an entry for each client, with the fields that this client has set.
		ManagedFields []struct {
			Manager  string
			FieldsV1 struct {
				Spec map[string]any `json:"f:spec"`
			}
		}
	}
}

// Replicas returns the wanted number of a StatefulSet's pods, or 0 if the StatefulSet does not exist.
func (c *Client) Replicas(ctx context.Context, statefulSet string) (int, error) {
	var set workload
	err := c.call(ctx, http.MethodGet, appsGroup, "statefulsets/"+statefulSet, nil, &set)
	return set.Spec.Replicas, ignoreNotFound(err)
}

// DisownReplicas makes Kubernetes forget which clients have set the number of replicas of a workload, such as
// deployments/NAME. Otherwise Helm 4 would fail halfway if it changed a number that another client has set, and would
// reset the number to 1 if it left the number to an autoscaler.
func (c *Client) DisownReplicas(ctx context.Context, path string) error {
	var w workload
	if err := c.call(ctx, http.MethodGet, appsGroup, path, nil, &w); err != nil {
		return ignoreNotFound(err)
	}
	var patch []patchStep
	for i, owner := range w.Metadata.ManagedFields {
		if owner.FieldsV1.Spec["f:replicas"] == nil {
			continue
		}
		entry := fmt.Sprint("/metadata/managedFields/", i)
		removed := entry + "/fieldsV1/f:spec/f:replicas"
		if len(owner.FieldsV1.Spec) == 1 {
			removed = entry + "/fieldsV1/f:spec"
		}
		// The test fails if another write has reordered the entries.
		patch = append(patch, patchStep{"test", entry + "/manager", owner.Manager}, patchStep{Op: "remove", Path: removed})
	}
	if patch == nil {
		return nil
	}
	return c.call(ctx, http.MethodPatch, appsGroup, path, patch, nil)
}

// patchStep is an operation of a JSON Patch.
type patchStep struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	Value string `json:"value,omitempty"`
}
