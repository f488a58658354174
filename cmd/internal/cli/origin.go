package cli

import (
	"os"
	"slices"

	"github.com/alecthomas/kong"
)

// Rank orders the places that can set a flag. A higher rank overrides a lower one.
type Rank int

// The ranks, from the lowest.
const (
	ByDefault    Rank = iota
	ByAWSProfile      // that AWS_PROFILE names
	ByFile
	ByVariable
	ByProfile // that --profile or SHARDSTREAM_PROFILE names
	ByFlag
)

// Origin is the place that has set a flag.
type Origin struct {
	Rank     Rank
	Text     string // such as "from AWS_ENDPOINT_URL"
	Variable string // the environment variable, if Rank is ByVariable
}

// OriginOf returns the place that has set the flag with this name. It knows no profiles.
func OriginOf(command *kong.Context, name string) Origin {
	for _, p := range command.Path {
		if p.Flag != nil && p.Flag.Name == name && p.Resolved {
			return Origin{Rank: ByFile, Text: "from the config file"}
		} else if p.Flag != nil && p.Flag.Name == name {
			return Origin{Rank: ByFlag, Text: "from --" + name}
		}
	}
	for _, f := range command.Flags() {
		for _, variable := range f.Envs {
			if f.Name == name && os.Getenv(variable) != "" {
				return Origin{Rank: ByVariable, Text: "from " + variable, Variable: variable}
			}
		}
	}
	return Origin{Rank: ByDefault, Text: "the default"}
}

// IsOnCommandLine reports whether the arguments have the flag.
func IsOnCommandLine(ctx *kong.Context, flag *kong.Flag) bool {
	return slices.ContainsFunc(ctx.Path, func(p *kong.Path) bool { return p.Flag == flag && !p.Resolved })
}

// IsInEnvironment reports whether one of the flag's variables is set, even if it is empty.
func IsInEnvironment(flag *kong.Flag) bool { return variableOf(flag) != "" }

// variableOf returns the first of a flag's variables that is set, or "".
func variableOf(flag *kong.Flag) string {
	for _, name := range flag.Envs {
		if _, set := os.LookupEnv(name); set {
			return name
		}
	}
	return ""
}
