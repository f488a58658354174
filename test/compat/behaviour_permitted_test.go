package compat

// A difference permits one kind of input to have another result than in one release. The other releases still
// decide what that result is.
type difference struct {
	release, kind string
	warning       string // the difference is permitted only if stderr has this text
	reason        string // why the release's result was wrong or can't stay; that a change is documented is no reason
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
	unnamedColumns        = "put: a header whose first two columns have no names"
	functionErrorHeader   = "http: X-Amz-Function-Error"
	mappingOfAlias        = "mapping: a function of which only an alias has a mapping"
	ownTerminal           = "terminal: an unattended command with its own terminal"
	releaseInScript       = "terminal: mirror release in a script"
	manyConnections       = "memory: keep-alive connections"
	trimAgainstPolicy     = "credentials: a trim by a key whose DeleteStream a policy denies"
	trimByDeleter         = "credentials: a trim by a key that may delete the stream"
	updateByCreator       = "credentials: a mirror's update by a key that may create it"
	mirrorMetadata        = "credentials: metadata for mirrors"
	sourceCheck           = "credentials: the drill's check of a source by a key that may describe the mirror"
	deletionPreview       = "credentials: a deletion preview by a key that may list the shards"
	promotedShards        = "mirror: the shards after a promotion"
	relaxedLimit          = "limits: a size limit that deletes no more, with an unrelated Deny"
	handMadeSite          = "sites: a secondary site with its own failure bucket and Sid"
	upgradeWithoutHold    = "upgrade: from 1.1.0, without a hold"
)

// knownBreaks lists the correct results of its predecessor that each release has changed. The test must find them, which
// shows that the inputs reach them and that no permitted difference hides them.
var knownBreaks = map[string][]string{
	"1.1.0": {responseMentionsError, totalWithNamedColumns, numberAgainstText, unnamedColumns},
	"1.2.0": {ownTerminal, releaseInScript, functionErrorHeader, manyConnections, trimAgainstPolicy, mappingOfAlias},
	"1.3.0": {relaxedLimit, handMadeSite, upgradeWithoutHold},
}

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
	{"1.0.0", functionErrorHeader, "", "It ignored Lambda's explicit failure signal, and with status 200 lost the batch."},
	{"1.0.0", mappingOfAlias, "charge:live", "It failed, as 1.1.0 did. See that release's entry."},

	{"1.1.0", totalWithNamedColumns, "--skip-totals", "It left out a row of data, with status 0."},
	{"1.1.0", responseMentionsError, "", "It failed a batch by a guess, against the status of the response."},
	{"1.1.0", unnamedColumns, "", "It refused a rectangular table that 1.0.0 had stored."},
	{"1.2.0", unnamedColumns, "", "It refused a rectangular table that 1.0.0 had stored."},

	// 1.1.0 and 1.2.0 contradict each other, and the result of 1.1.0 stays.
	{"1.2.0", ownTerminal, "", "It waited for a confirmation under `ssh -t`, where nobody can give one."},
	{"1.2.0", releaseInScript, "", "It waited for a confirmation in a script that had inherited a terminal."},
	{"1.2.0", functionErrorHeader, "", "It ignored Lambda's explicit failure signal, and with status 200 lost the batch."},
	{"1.2.0", manyConnections, "", "It left clients waiting, or closed their connections, while most of its memory was free."},
	{"1.2.0", trimAgainstPolicy, "", "It let a key erase the records that a policy protected from that key."},

	// 1.1.0 and 1.2.0 contradict each other, and the result of 1.2.0 stays.
	{"1.1.0", promotedShards, "", "It closed the shards, after which some consumers skipped records. --new-shards still does that."},
	{
		"1.1.0", mappingOfAlias, "charge:live",
		"It failed, which was not wrong. But scripts for 1.2.0 can rely on the short name, so the command must name its choice.",
	},
	{
		"1.1.0", trimByDeleter, "",
		"It had no trims, so an operator could undo all that this key did. But credentials files for 1.2.0 grant trims by DeleteStream.",
	},

	// 1.2.0 and 1.3.0 contradict each other, and the result of 1.2.0 stays.
	{"1.3.0", relaxedLimit, "", "It denied a call that deletes no record and removes no Deny."},
	{"1.3.0", handMadeSite, "", "It failed a site whose failover would lose, repeat and expose nothing."},
	{"1.3.0", upgradeWithoutHold, "", "Its brokers made older commands promise a rollback that the next restart could end."},

	// These new routes give an old access key no more than it had.
	{"1.1.0", updateByCreator, "", "It lacked the route. The key could already create a mirror with any settings."},
	{"1.1.0", mirrorMetadata, "", "It lacked the routes, which change nothing and return no records."},
	{"1.1.0", sourceCheck, "", "It lacked the route, which changes nothing and returns no records."},
	{"1.2.0", sourceCheck, "", "It lacked the route, which changes nothing and returns no records."},
	{"1.3.0", sourceCheck, "", "It lacked the route, which changes nothing and returns no records."},
	{"1.1.0", deletionPreview, "", "It lacked the route, which changes nothing and returns no records."},
	{"1.2.0", deletionPreview, "", "It lacked the route, which changes nothing and returns no records."},
}
