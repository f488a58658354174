package deployment

import (
	"cmp"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"shardstream/gateway/access/kms"
	"shardstream/internal/values"
)

// keySource is where a server gets its master keys: a keyring, or a key service such as AWS KMS. It is zero if there is none.
type keySource struct {
	keyring string // an absolute path
	service string // a description that starts with keyServicePrefix
}

const keyServicePrefix = "the key service "

// String returns the source's name in messages and in a keyHistory.
func (s keySource) String() string { return s.keyring + s.service }

// serviceKeys returns nil for a keyring. The installer can't list a service's keys, so its description stands for them.
func (s keySource) serviceKeys() keySet {
	if s.service == "" {
		return nil
	}
	return keySet{s.service: true}
}

// keyFinder finds one server's key sources and their keys. Its methods describe the machine as it would be after the given
// changes, or as it is now if changes is nil.
type keyFinder struct {
	root   string // the machine's root directory
	server *server
}

// sourceOfProcess returns the source of the running server, whose Process.Server must be set. It assumes that the config file
// is still the one that the server has read.
func (f keyFinder) sourceOfProcess() keySource { return f.sourceOf(*f.server.process.Server, nil) }

// sourceOfUnit returns the source that the server would use after a restart.
func (f keyFinder) sourceOfUnit(changes []change) keySource {
	return f.sourceOf(f.commandOfUnit(changes), changes)
}

func (f keyFinder) commandOfUnit(changes []change) Command {
	return f.server.command(f.server.Unit, string(f.content(path.Join(ConfigDir, f.server.environmentFile()), changes)))
}

// settingsOf returns a function that gives the value of a setting.
func (f keyFinder) settingsOf(c Command, changes []change) func(key string) string {
	configFile, _ := c.override("config")
	config := f.content(c.absolute(configFile), changes)
	return func(key string) string {
		if value, found := c.override(key); found {
			return value
		}
		return f.server.setting(config, key)
	}
}

// hasGateway is false for a broker without a gateway inside, which needs no keys.
func (f keyFinder) hasGateway(c Command, changes []change) bool {
	return f.server.service == gatewayService || f.settingsOf(c, changes)("gateway-listen") != ""
}

func (f keyFinder) sourceOf(c Command, changes []change) keySource {
	if !f.hasGateway(c, changes) {
		return keySource{}
	}
	setting := f.settingsOf(c, changes)
	if keyring := setting("kms-keyring"); keyring != "" {
		return keySource{keyring: c.absolute(keyring)}
	}
	if endpoint, err := values.URL(setting("kms-endpoint")); err == nil {
		return keyService(c, endpoint, setting("kms-region"))
	}
	return keySource{}
}

// keyService completes the settings as kms.OpenAWS does, except that it reads no AWS profile.
func keyService(c Command, endpoint, region string) keySource {
	variable := func(name string) string {
		value, _ := c.variable(name)
		return value
	}
	region = cmp.Or(region, variable("AWS_REGION"), variable("AWS_DEFAULT_REGION"))
	if endpoint == kms.AWSEndpoint {
		endpoint = cmp.Or(variable("AWS_ENDPOINT_URL_KMS"), variable("AWS_ENDPOINT_URL"), endpoint)
		region = cmp.Or(region, "the profile's region")
	}
	return keySource{service: keyServicePrefix + strings.TrimSuffix(endpoint, "/") + " in " + cmp.Or(region, kms.DefaultRegion)}
}

// keys returns nil if a source's keys are unknown.
func (f keyFinder) keys(s keySource, changes []change) keySet {
	if s.keyring == "" {
		return s.serviceKeys()
	}
	return keysOf(f.content(s.keyring, changes))
}

// content returns nil if a file of the machine is unreadable.
func (f keyFinder) content(file string, changes []change) []byte {
	if i := slices.IndexFunc(changes, func(c change) bool { return c.name == bundleName(file) }); i >= 0 {
		return changes[i].content
	}
	return readRegularFile(filepath.Join(f.root, file))
}

func (f keyFinder) isChanged(file string, changes []change) bool {
	return !slices.Equal(f.content(file, nil), f.content(file, changes))
}

// readRegularFile returns nil after an error. It skips a pipe or a device, which may never end.
func readRegularFile(file string) []byte {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	content, _ := os.ReadFile(file)
	return content
}

// bundleName returns the name that a bundle would have for a file of the machine.
func bundleName(file string) string { return strings.TrimPrefix(path.Clean(file), ConfigDir+"/") }
