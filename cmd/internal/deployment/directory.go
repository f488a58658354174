package deployment

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"shardstream/gateway/access/credentials"
	"shardstream/internal/durable"
	"shardstream/internal/mtls"
	"shardstream/internal/mtls/authority"
	"shardstream/internal/values"
	"shardstream/internal/yamlfile"
)

// These are the entries of a Directory.
const (
	PlanFile = "cluster.json"
	CertsDir = "certs"

	// The operator edits these files.
	keysFile     = "keys.yaml"
	rolesFile    = "roles.yaml"
	settingsFile = "settings.yaml"

	// Each run generates these again.
	bundlesDir  = "bundles"
	ProfileFile = "aws-config"
	ProxyFile   = "haproxy.cfg"
)

const (
	adminKey       = "admin"
	operatorHolder = "operator"
	initialRoles   = "# The delivery roles of channels, mappings and mirrors: see docs/reference/delivery-roles.md.\nroles:\n"
)

// Directory is a deployment on the operator's workstation.
type Directory struct {
	Plan
	Warnings Warnings

	path   string
	sample map[string][]byte // the files of one bundle, after Generate
}

// Open reads the plan in a directory, or starts a new plan if the directory is absent or empty. It writes nothing.
func Open(path string) (*Directory, error) {
	d := &Directory{path: path}
	text, err := os.ReadFile(d.Path(PlanFile))
	if errors.Is(err, fs.ErrNotExist) {
		d.ID = rand.Text()
		return d, d.checkEmpty()
	}
	if err != nil {
		return nil, err
	}
	if json.Unmarshal(values.TextOf(text), &d.Plan) != nil || d.ID == "" || d.BootstrapExpect < minMachines {
		return nil, fmt.Errorf("%s is corrupt: restore it from your backup", d.Path(PlanFile))
	}
	if d.IsNew() {
		d.Machines = nil // the first run was interrupted, and this run may have a corrected list
	}
	return d, nil
}

func (d *Directory) checkEmpty() error {
	entries, _ := os.ReadDir(d.path)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), PlanFile+".tmp") {
			return fmt.Errorf("%s has files, but no %s: restore that file from your backup, or name a new directory with --dir", d.path, PlanFile)
		}
	}
	return nil
}

// Path returns the path of an entry.
func (d *Directory) Path(names ...string) string {
	return filepath.Join(d.path, filepath.Join(names...))
}

func (d *Directory) BundlePath(m Machine) string { return d.Path(bundlesDir, m.NodeID()+".tar.gz") }

// Generate saves the plan, and writes the bundles and the clients' files. The caller must have created and locked the
// directory. checkSyntax parses a config file.
func (d *Directory) Generate(checkSyntax func([]byte) error) error {
	if d.IsNew() {
		if err := d.create(); err != nil {
			return err
		}
	}
	in, err := d.readInputs(checkSyntax)
	if err != nil {
		return err
	}
	if _, err := d.certificate(in.ca, authority.Holder{Name: operatorHolder, Role: mtls.Operator}); err != nil {
		return err
	}
	contents := make([]map[string][]byte, len(d.Machines))
	for i, m := range d.Machines {
		if contents[i], err = d.filesOf(m, in); err != nil {
			return err
		}
	}
	if err := d.deleteRemoved(); err != nil {
		return err
	}
	if revision := digest(toJSON(contents)); d.IsNew() || revision != d.Revisions[len(d.Revisions)-1] {
		d.Revisions = append(d.Revisions, revision)
	}
	// A revision must be durable before a bundle has it, or a machine would reject all later bundles.
	if err := d.savePlan(); err != nil {
		return err
	}
	for _, s := range services {
		if err := os.MkdirAll(d.Path(s.filesDir()), 0o700); err != nil {
			return err
		}
	}
	if d.IsRehearsal() { // it has no bundle that could be installed by mistake
		return d.writeProfile(in)
	}
	for i, m := range d.Machines {
		if err := d.writeBundle(m, contents[i]); err != nil {
			return err
		}
	}
	d.sample = contents[0]
	for _, s := range services {
		if in.settings[s.role]["shutdown-timeout"] != nil {
			d.Warnings.add("%s.shutdown-timeout has no effect, because the packaged unit sets that flag", s.role)
		}
	}
	return errors.Join(d.writeProfile(in), d.writeBackupProfile(), durable.WriteFile(d.Path(ProxyFile), d.proxyConfig()))
}

// CheckServers runs the servers' startup checks on a bundle that Generate has written. A failure is only a warning, because the
// machines may have files and environment variables that the workstation lacks.
func (d *Directory) CheckServers(ctx context.Context) error {
	if d.IsRehearsal() {
		return nil
	}
	p := preview{names: slices.Collect(maps.Keys(d.sample)), changes: d.sample}
	for _, s := range services {
		_, err := p.check(ctx, s, Unit{}, Account{UID: os.Geteuid(), Home: "/"})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			d.Warnings.add("a %s can't start with its bundle alone: %v. Correct the bundle, unless the machines' own files or "+
				"environment variables fix this: see docs/deploy/cluster.md#bundles", s.role, err)
		}
	}
	if dir := dataDirOf(d.sample[BrokerConfig]); dir != "" {
		if err := checkDataDirName(dir); err != nil {
			d.Warnings.add("a new machine will refuse data-dir %s: %v", dir, err)
		}
	}
	return nil
}

func (d *Directory) savePlan() error { return durable.Rewrite(d.Path(PlanFile), toJSON(d.Plan)) }

// create writes the secrets and the operator's files, except those that an interrupted run has written.
func (d *Directory) create() error {
	if err := d.savePlan(); err != nil {
		return err
	}
	key, err := credentials.Admin.NewKey(adminKey, nil, "")
	if err != nil {
		return err
	}
	keys, err := credentials.Settings{}.AddKey(nil, key)
	if err != nil {
		return err
	}
	for name, text := range map[string]string{
		".gitignore": "*\n", keysFile: string(keys), rolesFile: initialRoles, settingsFile: initialSettings,
	} {
		if err := durable.Create(d.Path(name), []byte(text)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	if _, err := authority.Init(d.Path(CertsDir)); err != fs.ErrExist {
		return err
	}
	return nil
}

// inputs has the sources of the bundles, apart from the plan.
type inputs struct {
	ca          *authority.Authority
	keys, roles []byte
	settings    settings
	extra       map[string][]byte
}

func (d *Directory) readInputs(checkSyntax func([]byte) error) (in inputs, _ error) {
	err := errors.Join(
		d.read(filepath.Join(CertsDir, authority.SecretsFile), func([]byte) (err error) {
			in.ca, err = authority.Open(d.Path(CertsDir))
			return err
		}),
		d.read(keysFile, func(text []byte) error {
			in.keys = text
			keys, err := credentials.Parse(text)
			if err != nil {
				return err
			}
			return d.checkRestrictions(keys)
		}),
		d.read(rolesFile, func(text []byte) error {
			in.roles = text
			var file struct {
				Roles yaml.Node `yaml:"roles"` // whether a role is valid depends on the gateway's environment
			}
			return yamlfile.Decode(text, "roles", &file)
		}),
		d.read(settingsFile, func(text []byte) (err error) {
			if in.settings, err = parseSettings(text); err != nil {
				return err
			}
			return checkSyntax(text)
		}),
	)
	if err != nil {
		return in, err
	}
	if in.extra, err = d.readExtraFiles(); err != nil {
		return in, err
	}
	holders, err := in.ca.Holders()
	if err != nil {
		return in, err
	}
	return in, in.ca.CheckStep(holders) // bundles from a half-done rotation step would lock machines out
}

// checkRestrictions returns an error if the gateways would refuse the credentials file as truncated, because it has lost
// restrictions. It compares the file with that of the previous bundles, if one of them can be read.
func (d *Directory) checkRestrictions(keys *credentials.Set) error {
	for _, m := range d.Machines {
		archive, err := os.ReadFile(d.BundlePath(m))
		if err != nil {
			continue
		}
		bundle, err := ReadBundle(bytes.NewReader(archive))
		if err != nil {
			continue
		}
		if previous, err := (credentials.Settings{Baseline: true}).Parse(bundle.Files[bundledKeys]); err == nil {
			return keys.CheckRestrictions(previous)
		}
	}
	return nil
}

// read parses a file that can't be generated again.
func (d *Directory) read(name string, parse func([]byte) error) error {
	text, err := os.ReadFile(d.Path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s is missing: restore it from your backup", d.Path(name))
	}
	if err != nil {
		return err
	}
	if err := parse(text); err != nil {
		return fmt.Errorf("%s: %w", d.Path(name), err)
	}
	return nil
}

// filesOf returns the content of a machine's bundle.
func (d *Directory) filesOf(m Machine, in inputs) (map[string][]byte, error) {
	files, err := d.configsOf(m, in.settings)
	if err != nil {
		return nil, err
	}
	files[bundledKeys], files[bundledRoles] = in.keys, in.roles
	maps.Copy(files, in.extra)
	for _, h := range []authority.Holder{
		{Name: m.holder(mtls.Broker), Role: mtls.Broker},
		{Name: m.holder(mtls.Gateway), Role: mtls.Gateway, Hosts: append([]string{m.Host, proxiedName}, d.TLSHosts...)},
	} {
		certificate, err := d.certificate(in.ca, h)
		if err != nil {
			return nil, err
		}
		maps.Copy(files, certificate)
	}
	return files, nil
}

// certificate issues a certificate unless it exists and has all the hosts. It returns the files that belong in a bundle.
func (d *Directory) certificate(ca *authority.Authority, h authority.Holder) (map[string][]byte, error) {
	old, err := ca.Holder(h.Name)
	if err != nil || slices.ContainsFunc(h.Hosts, func(host string) bool { return !slices.Contains(old.Hosts, host) }) {
		h.Expiry = time.Now().AddDate(0, 0, 365)
		if err := ca.Issue(h); err != nil {
			return nil, err
		}
	}
	dir := d.Path(CertsDir, h.Name)
	if _, err := mtls.Open(mtls.Config{Dir: dir, Roles: []mtls.Role{h.Role}}); err != nil {
		return nil, fmt.Errorf("%s: %w; the 'certs' commands need --dir %s", dir, err, d.Path(CertsDir))
	}
	files := make(map[string][]byte)
	for name := range owners {
		if filepath.Dir(name) != string(h.Role) {
			continue
		}
		if files[name], err = os.ReadFile(filepath.Join(dir, filepath.Base(name))); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// deleteRemoved deletes the bundles and certificates of removed machines, so that the next CA rotation revokes their access.
func (d *Directory) deleteRemoved() (err error) {
	for _, m := range d.removed {
		for _, path := range []string{d.BundlePath(m), d.Path(CertsDir, m.holder(mtls.Broker)), d.Path(CertsDir, m.holder(mtls.Gateway))} {
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	return err
}

func (d *Directory) writeBundle(m Machine, files map[string][]byte) error {
	content, err := Bundle{Manifest{Deployment: d.ID, Host: m.Host, Revisions: d.Revisions}, files}.encode()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(d.Path(bundlesDir), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(d.BundlePath(m), content)
}
