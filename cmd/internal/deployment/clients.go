package deployment

import (
	"fmt"
	"net"
	"path"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"

	"shardstream/deploy"
	"shardstream/internal/durable"
	"shardstream/internal/mtls"
	"shardstream/internal/values"
)

// proxiedName is in the certificates of all gateways, because HAProxy can't verify an IP address. It need not resolve.
const proxiedName = "gateway.shardstream.internal"

const overwrittenHeader = "# Each run of \"shardstream cluster init\" overwrites this file.\n"

// The profile's own endpoint_url also keeps the AWS CLI's calls to DynamoDB, Lambda and STS away from AWS.
const profileFormat = overwrittenHeader + `[profile %[1]s]
region = us-east-1
endpoint_url = https://%[2]s
ca_bundle = %[3]s
services = %[1]s
%[4]s
[services %[1]s]
shardstream =
  broker = %[5]s
  certs = %[6]s
`

// The backup job gets its own file, so that it never sees the access key adminKey.
const (
	backupProfileFile   = "backup-profile"
	backupProfileFormat = overwrittenHeader + `[profile %[1]s]
region = us-east-1
services = %[1]s

[services %[1]s]
shardstream =
  broker = %[2]s
`
)

func (d *Directory) writeBackupProfile() error {
	return durable.WriteFile(d.Path(backupProfileFile), fmt.Appendf(nil, backupProfileFormat, d.Profile(), strings.Join(d.seeds("7070"), ",")))
}

func (m Machine) gatewayAddress() string { return net.JoinHostPort(m.Host, "4567") }

// Profile returns the name of the profile in ProfileFile, which is the directory's name if possible.
func (d *Directory) Profile() string {
	path, _ := filepath.Abs(d.path)
	if name := filepath.Base(path); isPlainName(name) {
		return name
	}
	return "cluster"
}

// writeProfile writes an AWS config file. It has the access key adminKey as long as the bundles do.
func (d *Directory) writeProfile(in inputs) error {
	certs, err := filepath.Abs(d.Path(CertsDir))
	if err != nil {
		return err
	}
	var file struct {
		Keys []struct {
			ID     string `yaml:"access-key"`
			Secret string `yaml:"secret-key"`
			File   string `yaml:"secret-key-file"`
		}
	}
	_ = yaml.Unmarshal(values.TextOf(in.keys), &file) // readInputs has validated the file
	var keyLines string
	for _, key := range file.Keys {
		if key.File != "" {
			key.Secret = strings.TrimSpace(string(values.TextOf(in.extra[bundledName(key.File)])))
		}
		if key.ID == adminKey && key.Secret != "" {
			keyLines = fmt.Sprintf("aws_access_key_id = %s\naws_secret_access_key = %s\n", key.ID, key.Secret)
		}
	}
	operator := filepath.Join(certs, operatorHolder)
	return durable.WriteFile(d.Path(ProfileFile), fmt.Appendf(nil, profileFormat, d.Profile(), d.Machines[0].gatewayAddress(),
		filepath.Join(operator, mtls.AuthorityFile), keyLines, strings.Join(d.seeds("7070"), ","), operator))
}

// bundledName returns the name in a bundle of a file that the credentials file names.
func bundledName(file string) string {
	if !path.IsAbs(file) {
		file = path.Join(ConfigDir, path.Dir(bundledKeys), file)
	}
	return bundleName(file)
}

// proxyConfig returns the shipped configuration of HAProxy, with this cluster's gateways in place of the examples.
func (p *Plan) proxyConfig() []byte {
	_, body, _ := strings.Cut(deploy.HAProxy, "\n\n") // the first paragraph asks for these edits
	body, servers, _ := strings.Cut(body, "    server gateway-1 10.0.0.1:4567")
	options, _, _ := strings.Cut(servers, "\n")
	text := []byte(overwrittenHeader + "\n" + strings.ReplaceAll(body, "kinesis.example.org", proxiedName))
	for _, m := range p.Machines {
		text = fmt.Appendf(text, "    server %s %s%s\n", m.NodeID(), m.gatewayAddress(), options)
	}
	return text
}
