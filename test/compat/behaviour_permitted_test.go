package compat

// A difference permits one kind of input to have another result than in one release. The other release still
// decides what that result is.
type difference struct {
	release, kind string
	warning       string // the difference is permitted only if stderr has this text
	reason        string // why the release's result was wrong; that a change is documented is no reason
}

// These kinds of input have a permitted difference.
const (
	totalWithNamedColumns = "put: a complete total row, with named columns"
	totalWithoutNames     = "put: a total row, without named columns"
	footerApart           = "put: a total or a note after a blank line"
	titleAboveHeader      = "put: a title above the header"
	indentedJSON          = "put: indented JSON without --format"
	numberAgainstText     = "search: = or != with a number, on text"
	nestedPattern         = "search: a nested pattern, on keys with dots"
	nestedFilter          = "filter: a nested field, on keys with dots"
	textFilter            = "filter: plain text"
	responseMentionsError = "http: a response that mentions an error"
	responseIsError       = "http: a Lambda error document"
	emulatorError         = "http: an error from the emulator's path"
	invokeError           = "invoke: an error without Invoke's headers"
)

var permittedDifferences = []difference{
	{"1.0.0", totalWithoutNames, "left out", "It stored a spreadsheet's sum as a record, so consumers counted each amount twice."},
	{"1.0.0", footerApart, "left out", "It stored lines below the table as records, or failed at them."},
	{"1.0.0", titleAboveHeader, "left out", "It took the title for the header, and stored nothing."},
	{"1.0.0", indentedJSON, "read as JSON", "It cut each value into lines that no consumer can parse."},
	{
		"1.0.0", numberAgainstText, "use quotes",
		`It missed the amount "250.00" in a search for 250. It was right for versions, which look the same, so the warning is required.`,
	},
	{"1.0.0", nestedPattern, "", "It missed records that EventBridge matches."},
	{"1.0.0", nestedFilter, "", "It dropped records that EventBridge matches."},
	{"1.0.0", textFilter, "", "It accepted the filter, and dropped the records whose text matches."},
	{"1.0.0", responseIsError, "", "It did not see that the handler had failed, and with status 200 lost the batch."},
	{"1.0.0", emulatorError, "", "It counted a failed batch as handled, because the emulator reports errors with status 200."},
	{"1.0.0", invokeError, "", "It counted a failed batch as handled behind the emulator, which lacks these headers."},

	{"1.1.0", totalWithNamedColumns, "--skip-totals", "It left out a row of data, with status 0."},
	{"1.1.0", responseMentionsError, "", "It failed a batch by a guess, against the status of the response."},
}
