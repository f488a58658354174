package operate

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"

	"shardstream/cmd/internal/cli"
	"shardstream/gateway/access/kms"
)

// KeyringCmd is `shardstream keyring`.
type KeyringCmd struct {
	cli.JSONFlag

	Init    keyringInitCmd    `cmd:"" help:"Create a keyring with one key."`
	Add     keyringAddCmd     `cmd:"" help:"Add a key."`
	Rotate  keyringRotateCmd  `cmd:"" help:"Rotate a key's material. Data keys that it has wrapped stay readable."`
	State   keyringStateCmd   `cmd:"" help:"Enable or disable a key."`
	Default keyringDefaultCmd `cmd:"" help:"Choose the key for alias/aws/kinesis."`
	List    keyringListCmd    `cmd:"" help:"List the keys, without their material."`
}

func (KeyringCmd) Help() string {
	return `A keyring is the file that gateways read with --kms-keyring. Its keys wrap the data keys of encrypted streams. With the
file, anyone can read the streams' records. Without it, nobody can. Keep a copy apart from the data.
Gateways notice changes to the file within a second.

Examples:
  shardstream keyring init /etc/shardstream/keyring.yaml
  shardstream keyring add /etc/shardstream/keyring.yaml --alias orders
  shardstream keyring rotate /etc/shardstream/keyring.yaml alias/orders
  shardstream keyring state /etc/shardstream/keyring.yaml alias/orders disabled
  aws kinesis start-stream-encryption --stream-name s --encryption-type KMS --key-id alias/orders`
}

type keyringInitCmd struct {
	File  string   `arg:"" help:"File to create."`
	Alias []string `placeholder:"NAME" help:"Alias of the key: alias/NAME. Repeatable."`
}

func (c *keyringInitCmd) Run(e *cli.Env, ring *KeyringCmd) error {
	err := ring.add(e, &kms.KeyringFile{}, c.File, true, c.Alias)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists already, and may hold the only keys to some records", c.File)
	}
	return err
}

// add adds a key, writes the file, and prints the key's id. The aliases may begin with "alias/".
func (ring *KeyringCmd) add(e *cli.Env, f *kms.KeyringFile, path string, isNew bool, aliases []string) error {
	for i, a := range aliases {
		aliases[i] = strings.TrimPrefix(a, "alias/")
	}
	k, err := f.Add(time.Now(), aliases...)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	if err := f.Write(path, isNew); err != nil {
		return err
	}
	return ring.Printf(e, keyRowOf(f, k), "%s", k.ID)
}

type keyringAddCmd struct {
	File  string   `arg:"" help:"The keyring."`
	Alias []string `placeholder:"NAME" help:"Alias of the key: alias/NAME. Repeatable."`
}

func (c *keyringAddCmd) Run(e *cli.Env, ring *KeyringCmd) error {
	f, err := kms.ReadKeyringFile(c.File)
	if err != nil {
		return err
	}
	return ring.add(e, f, c.File, false, c.Alias)
}

type keyArguments struct {
	File string `arg:"" help:"The keyring."`
	Key  string `arg:"" help:"Id of a key, or alias/NAME."`
}

// change changes a key in a file. It prints the key only with --json.
func (ring *KeyringCmd) change(e *cli.Env, key keyArguments, change func(*kms.KeyringFile, *kms.KeyringKey)) error {
	f, err := kms.ReadKeyringFile(key.File)
	if err != nil {
		return err
	}
	k := f.Find(key.Key)
	if k == nil {
		return fmt.Errorf("keyring %s has no key %s", key.File, key.Key)
	}
	change(f, k)
	if err := f.Write(key.File, false); err != nil {
		return err
	}
	return ring.Print(e, keyRowOf(f, k), func(io.Writer) {})
}

type keyringRotateCmd struct{ keyArguments }

func (c *keyringRotateCmd) Run(e *cli.Env, ring *KeyringCmd) error {
	return ring.change(e, c.keyArguments, func(_ *kms.KeyringFile, k *kms.KeyringKey) { k.Rotate(time.Now()) })
}

type keyringStateCmd struct {
	keyArguments
	State string `arg:"" enum:"enabled,disabled,pending-deletion" help:"enabled, disabled or pending-deletion."`
}

func (c *keyringStateCmd) Run(e *cli.Env, ring *KeyringCmd) error {
	return ring.change(e, c.keyArguments, func(_ *kms.KeyringFile, k *kms.KeyringKey) { k.State = kms.KeyState(c.State) })
}

type keyringDefaultCmd struct{ keyArguments }

func (c *keyringDefaultCmd) Run(e *cli.Env, ring *KeyringCmd) error {
	return ring.change(e, c.keyArguments, func(f *kms.KeyringFile, k *kms.KeyringKey) { f.Default = k.ID })
}

type keyringListCmd struct {
	File string `arg:"" help:"The keyring."`
}

func (c *keyringListCmd) Run(e *cli.Env, ring *KeyringCmd) error {
	f, err := kms.ReadKeyringFile(c.File)
	if err != nil {
		return err
	}
	rows := []keyRow{}
	for _, k := range f.Keys {
		rows = append(rows, keyRowOf(f, &k))
	}
	return cli.PrintList(e, ring.JSON, "keys", rows, "KEY\tSTATE\tVERSION\tCREATED\tALIASES", func(w io.Writer, k keyRow) {
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\n", k.ID, k.State, k.Version, k.Created, strings.Join(k.Aliases, ", "))
	})
}

// keyRow is a key as --json prints it. It must never have the material.
type keyRow struct {
	ID      string       `json:"id"`
	State   kms.KeyState `json:"state"`
	Version uint32       `json:"version"` // the newest
	Created string       `json:"created"` // of that version
	Aliases []string     `json:"aliases"`
}

func keyRowOf(f *kms.KeyringFile, k *kms.KeyringKey) keyRow {
	last := k.Versions[len(k.Versions)-1]
	row := keyRow{k.ID, k.State, last.Version, last.Created.UTC().Format(time.RFC3339), []string{}}
	if k.ID == f.Default {
		row.Aliases = append(row.Aliases, "alias/aws/kinesis")
	}
	for _, a := range k.Aliases {
		row.Aliases = append(row.Aliases, "alias/"+a)
	}
	return row
}
