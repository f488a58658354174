package cli

import (
	"os"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// A setting is a flag that also has an environment variable and a key in the config file. The flags of servers are
// settings, unless they have the tag env:"-". The other commands take only the settings that say where to connect,
// because an option that is meant for one command would silently change the result of another.
var (
	serverCommands     = []string{"dev", "broker", "gateway", "playground", "function"}
	connectionSettings = []string{
		"endpoint", "region", "profile", "broker", "certs", "gateway",
		"s3-endpoint", "s3-virtual-hosts", "archive-endpoint", "archive-virtual-hosts", "kms-endpoint", "kms-keyring", "kms-region",
	}
	// settingsOfServer lists the flags with which restore and access describe a server, and so must agree with its settings.
	settingsOfServer = []string{"data-dir", "node-id", "archive", "kubernetes-audience"}
)

// limitSettings removes the environment variables from all flags that are no settings. It must follow kong.DefaultEnvars.
func limitSettings(k *kong.Kong) error {
	for _, command := range k.Model.Children {
		if slices.Contains(serverCommands, command.Name) {
			continue
		}
		_ = kong.Visit(command, func(n kong.Visitable, next kong.Next) error { // the visitor never fails
			if f, ok := n.(*kong.Flag); ok && !slices.Contains(connectionSettings, f.Name) && !slices.Contains(settingsOfServer, f.Name) {
				f.Envs, f.Tag.Envs = nil, nil
			}
			return next(nil)
		})
	}
	return nil
}

// safeguards lists the options that protect records, their order or their secrecy. The --from of a create command is a
// safeguard too.
var safeguards = []string{"partition-key", "key-field", "key-regexp", "max-receives", "kms-key", "bucket-owner", "verify"}

// checkSafeguards returns an error if the environment variable for a safeguard is set, but its flag is not. Safeguards are not
// settings, so the command would ignore the variable, and silently run without the protection that the user expects.
func checkSafeguards(command *kong.Context) error {
	for _, f := range command.Flags() {
		isStartOfNewReader := f.Name == "from" && command.Selected().Name == "create"
		isSafeguard := slices.Contains(safeguards, f.Name) || isStartOfNewReader
		variable := "SHARDSTREAM_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
		isGiven := IsOnCommandLine(command, f) || (f.Name == "partition-key" && OriginOf(command, "key").Rank == ByFlag)
		if isSafeguard && os.Getenv(variable) != "" && !isGiven {
			return Usagef("environment variables set no options of this command: unset %s, or pass --%s", variable, f.Name)
		}
	}
	return nil
}
