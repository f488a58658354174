package catalog

import (
	"context"
	"encoding/json"
	"net/url"
	"strings"
)

// IsS3Tables reports whether the catalog is that of Amazon S3 Tables, directly or through Glue.
func (c Config) IsS3Tables() bool {
	return c.SigningName == "s3tables" || (c.SigningName == "glue" && strings.Contains(c.Warehouse, "s3tablescatalog"))
}

// SetSchema makes a schema the table's current one. lastID is the highest column id that the table has then had.
// The catalog refuses the change if the schema has changed since base.
func (c *Client) SetSchema(ctx context.Context, base *Table, schema json.RawMessage, lastID int) (*Table, error) {
	const lastAdded = -1
	return c.commit(ctx, base,
		[]any{
			object{"action": "add-schema", "schema": schema, "last-column-id": lastID},
			object{"action": "set-current-schema", "schema-id": lastAdded},
		},
		object{"type": "assert-current-schema-id", "current-schema-id": base.SchemaID},
		object{"type": "assert-last-assigned-field-id", "last-assigned-field-id": base.LastColumnID})
}

func (c *Client) SetProperty(ctx context.Context, base *Table, name, value string) (*Table, error) {
	return c.commit(ctx, base, []any{object{"action": "set-properties", "updates": object{name: value}}})
}

// commit changes the table atomically, if it is still base's table and meets the requirements.
func (c *Client) commit(ctx context.Context, base *Table, updates []any, requirements ...object) (*Table, error) {
	return c.table(ctx, "commit to", c.tables()+"/"+url.PathEscape(c.name), object{
		"identifier":   object{"namespace": []string{c.namespace}, "name": c.name},
		"updates":      updates,
		"requirements": append([]object{{"type": "assert-table-uuid", "uuid": base.UUID}}, requirements...),
	})
}
