package deployment

import (
	"path"
	"strings"
)

// Command has what a server is started with.
type Command struct {
	Args        []string // without the program
	Environment []string // NAME=value
	WorkingDir  string
}

// flag returns the last value of a flag.
func (c Command) flag(name string) (value string, found bool) {
	for i, arg := range c.Args {
		if rest, ok := strings.CutPrefix(arg, "--"+name+"="); ok {
			value, found = rest, true
		} else if arg == "--"+name && i+1 < len(c.Args) {
			value, found = c.Args[i+1], true
		}
	}
	return value, found
}

// variable returns the last value of an environment variable.
func (c Command) variable(name string) (value string, found bool) {
	for _, assignment := range c.Environment {
		if rest, ok := strings.CutPrefix(assignment, name+"="); ok {
			value, found = rest, true
		}
	}
	return value, found
}

// override returns the value of a setting's flag, or else of its variable. Even an empty one overrides the config file.
func (c Command) override(key string) (value string, found bool) {
	value, found = c.flag(key)
	if found {
		return value, true
	}
	return c.variable(variableOf(key))
}

// absolute returns the file that the server opens for a path.
func (c Command) absolute(file string) string {
	if path.IsAbs(file) {
		return path.Clean(file)
	}
	return path.Join("/", c.WorkingDir, file)
}
