package deployment

import (
	"cmp"
	"strings"
)

// keySource is where a gateway gets its master keys: a keyring, or a key service such as AWS KMS. It is zero if there is none.
type keySource struct {
	keyring  string // an absolute path
	endpoint string
	region   string // empty if an AWS profile names it
}

const keyServicePrefix = "the key service "

// String returns the source's name in messages and in a keyHistory.
func (s keySource) String() string {
	switch {
	case s.endpoint == "":
		return s.keyring
	case s.region == "":
		return keyServicePrefix + s.endpoint
	}
	return keyServicePrefix + s.endpoint + " in " + s.region
}

// serviceKeys returns nil for a keyring. The installer can't list a service's keys, so its address stands for them. The region
// is a separate entry, so that naming a profile's region in the settings loses nothing.
func (s keySource) serviceKeys() keySet {
	if s.endpoint == "" {
		return nil
	}
	return keySet{keySource{endpoint: s.endpoint}.String(): true, s.String(): true}
}

// keysIn returns the keys that a source will have after the changes, or nil if they are unknown.
func (in Installer) keysIn(s keySource, changes []change) keySet {
	if s.keyring != "" {
		return keysOf(in.contentAfter(changes, s.keyring))
	}
	return s.serviceKeys()
}

// keySourceOf returns the source of a gateway that starts with a command after the changes. The command may be nil.
func (in Installer) keySourceOf(c *Command, changes []change) keySource {
	if c == nil {
		return keySource{}
	}
	configFile, _ := c.override("config")
	config := in.contentAfter(changes, c.absolute(configFile))
	setting := func(key string) string {
		if value, found := c.override(key); found {
			return value
		}
		return gatewayService.setting(config, key)
	}
	if keyring := setting("kms-keyring"); keyring != "" {
		return keySource{keyring: c.absolute(keyring)}
	}
	endpoint := strings.TrimSuffix(setting("kms-endpoint"), "/")
	if endpoint == "" {
		return keySource{}
	}
	region, _ := c.variable("AWS_REGION")
	defaultRegion, _ := c.variable("AWS_DEFAULT_REGION")
	return keySource{endpoint: endpoint, region: cmp.Or(setting("kms-region"), region, defaultRegion)}
}

// nextKeySource returns the source that the gateway's unit will name after the changes.
func (in Installer) nextKeySource(gateway *server, changes []change) keySource {
	command := gateway.commandWith(func(file string) string { return string(in.contentAfter(changes, file)) })
	return in.keySourceOf(&command, changes)
}

// configuredKeySource is like nextKeySource, but ignores the unit's flags and variables, which may be newer than the last start.
func (in Installer) configuredKeySource(gateway *server, changes []change) keySource {
	return in.keySourceOf(&Command{Args: gatewayService.packagedUnit().Args, WorkingDir: gateway.WorkingDir}, changes)
}
