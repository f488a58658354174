package operate

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"shardstream/cmd/internal/cli"
	"shardstream/gateway/access/credentials"
	"shardstream/internal/durable"
)

// accessCreateKeyCmd takes the file and the permissions only from the command line, because a server's settings
// "credentials" and "stream" must not decide them.
type accessCreateKeyCmd struct {
	cli.JSONFlag
	ID                 string   `arg:"" help:"The new access key ID, such as the name of a team or a service."`
	Preset             string   `required:"" enum:"reader,writer,kcl,admin" env:"-" help:"The key's permissions: reader, writer, kcl or admin."`
	Stream             []string `placeholder:"NAME" env:"-" help:"A stream that the key may use: a name, an ARN or a pattern such as 'team-a-*'. Repeatable."`
	Application        string   `placeholder:"NAME" env:"-" help:"The KCL application whose lease tables the key may use."`
	Tenant             *string  `placeholder:"NAME" env:"-" help:"The tenant whose rate quotas apply to the key (default: none)."`
	Credentials        *string  `placeholder:"FILE" env:"-" help:"Add the key to this credentials file, which is created if absent (default: print the key as YAML)."`
	KubernetesAudience string   `placeholder:"NAME" help:"The gateways' flag of this name, if they have it."`
}

func (accessCreateKeyCmd) Help() string {
	return `A reader can poll, tail and search its streams, and a writer can put records into them. A kcl key is a reader that can
also use enhanced fan-out and one application's lease tables. An admin key has no restrictions.

The output contains the secret. The credentials file is replaced atomically, and keeps its comments, mode and owner.

Examples:
  shardstream access create-key admin --preset admin --credentials keys.yaml
  shardstream access create-key shop --preset writer --stream orders --credentials keys.yaml
  shardstream access create-key billing --preset kcl --stream orders --application billing`
}

func (c *accessCreateKeyCmd) checkFlags(preset credentials.Preset) error {
	switch {
	case preset == credentials.Admin && len(c.Stream) > 0:
		return cli.Usagef("--preset admin allows everything on all streams: remove --stream, or choose another preset")
	case preset != credentials.Admin && len(c.Stream) == 0:
		return cli.Usagef("--preset %s needs --stream NAME, or --stream '*' for all streams", preset)
	case preset == credentials.KCL && c.Application == "":
		return cli.Usagef("--preset kcl needs --application NAME, with the application name from the KCL's configuration")
	case preset != credentials.KCL && c.Application != "":
		return cli.Usagef("--application goes with --preset kcl")
	case c.Tenant != nil && strings.TrimSpace(*c.Tenant) == "":
		return cli.Usagef("--tenant is empty: name a tenant of the credentials file")
	case c.Tenant != nil && preset == credentials.Admin:
		return cli.Usagef("--preset admin has no restrictions: remove --tenant, or choose another preset")
	case c.Credentials != nil && *c.Credentials == "":
		return cli.Usagef("--credentials is empty: name the credentials file")
	}
	return nil
}

func (c *accessCreateKeyCmd) Run(e *cli.Env) error {
	preset := credentials.Preset(c.Preset)
	if err := c.checkFlags(preset); err != nil {
		return err
	}
	key, err := preset.NewKey(c.ID, c.Stream, c.Application)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	if c.Tenant != nil {
		key.Tenant = *c.Tenant
	}
	if c.Credentials == nil {
		return c.printEntry(e, key)
	}

	path := *c.Credentials
	set, created, err := c.addToFile(path, key)
	if err != nil {
		return fmt.Errorf("can't add the key to %s: %w", path, err)
	}
	if created {
		fmt.Fprintf(e.Stderr, "Created %s with the access key %s. Pass it to each gateway with --auth sigv4 --credentials FILE.\n", path, c.ID)
	} else {
		fmt.Fprintf(e.Stderr, "Added the access key %s to %s. Gateways that read this file accept it within seconds.\n", c.ID, path)
	}
	if key.Tenant == "" && preset != credentials.Admin && len(set.Tenants.ByName) > 0 {
		fmt.Fprintln(e.Stderr, "warning: the key has no tenant, so no rate quota limits it, even on a tenant's streams: "+
			"add the field tenant to its entry, as --tenant NAME does")
	}
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o004 != 0 {
		fmt.Fprintln(e.Stderr, "warning: every user of this machine can read the secret keys: chmod o-r the credentials file")
	}
	return c.Printf(e, key, "export AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s", key.AccessKey, key.SecretKey)
}

func (c *accessCreateKeyCmd) printEntry(e *cli.Env, key credentials.Key) error {
	text, err := credentials.Settings{}.AddKey(nil, key)
	if err != nil {
		return err
	}
	fmt.Fprintln(e.Stderr, "note: this key works only after you add it to the credentials file; --credentials FILE does that for you")
	if key.Tenant == "" && credentials.Preset(c.Preset) != credentials.Admin {
		fmt.Fprintln(e.Stderr, "note: the key has no tenant, so no rate quota limits it; --tenant NAME sets one")
	}
	return c.Print(e, key, func(w io.Writer) { fmt.Fprintf(w, "%s", text) })
}

// addToFile adds a key to a credentials file, or to the file's target if it is a symbolic link. It returns the new content.
func (c *accessCreateKeyCmd) addToFile(path string, key credentials.Key) (_ *credentials.Set, created bool, _ error) {
	settings := credentials.Settings{Dir: filepath.Dir(path), KubernetesAudience: c.KubernetesAudience}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	defer lockDir(filepath.Dir(path))()

	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return nil, false, errors.New("it is not a regular file")
	}
	text, err := os.ReadFile(path)
	created = errors.Is(err, fs.ErrNotExist)
	if err != nil && !created {
		return nil, false, err
	}
	text, err = settings.AddKey(text, key)
	if err != nil {
		return nil, false, err
	}
	set, err := settings.Parse(text) // fails for an unknown tenant
	if err != nil {
		return nil, false, err
	}
	return set, created, durable.Rewrite(path, text)
}
