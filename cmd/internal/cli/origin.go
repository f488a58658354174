package cli

import (
	"os"

	"github.com/alecthomas/kong"
)

// Rank orders the places that can set a flag. A higher rank overrides a lower one.
type Rank int

// The ranks, from the lowest.
const (
	ByDefault Rank = iota
	ByFile
	ByVariable
	ByProfile // that a flag or a variable names
	ByFlag
)

// Origin is the place that has set a flag.
type Origin struct {
	Rank Rank
	Text string // such as "from AWS_ENDPOINT_URL"
}

// OriginOf returns the place that has set the flag with this name. It knows no profiles.
func OriginOf(command *kong.Context, name string) Origin {
	for _, p := range command.Path {
		if p.Flag != nil && p.Flag.Name == name && p.Resolved {
			return Origin{ByFile, "from the config file"}
		} else if p.Flag != nil && p.Flag.Name == name {
			return Origin{ByFlag, "from --" + name}
		}
	}
	for _, f := range command.Flags() {
		for _, variable := range f.Envs {
			if f.Name == name && os.Getenv(variable) != "" {
				return Origin{ByVariable, "from " + variable}
			}
		}
	}
	return Origin{ByDefault, "the default"}
}
