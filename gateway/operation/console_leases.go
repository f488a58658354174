package operation

// MayWriteLeases reports whether the caller may update the items of an application's lease table.
func (c *Call) MayWriteLeases(name string) bool {
	return c.who == nil || c.who.AllowsAction("dynamodb:UpdateItem") && c.HasLeases(name)
}
