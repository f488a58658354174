package function

import (
	"cmp"
	"errors"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/internal/lazy"
)

// Config describes a function. Only Name and URL are required.
type Config struct {
	Name, Role  string
	URL         string // or aws
	Protocol    string // invoke (Lambda's API, the default), http, http-status, rie (Lambda's Runtime Interface Emulator) or kinesis
	Timeout     time.Duration
	Concurrency int
	// Stream and Unordered are for the protocol kinesis.
	Stream    string
	Unordered bool
	// Region and Keys sign the calls. With nil keys, calls have no signature.
	Region string
	Keys   aws.CredentialsProvider
}

const (
	defaultConcurrency = 16
	// A server for Lambda's functions enforces their timeouts itself. These are at most 15 minutes, except on Lambda
	// Managed Instances, whose functions need a longer Timeout.
	lambdaTimeout = 16 * time.Minute
	otherTimeout  = 30 * time.Second
)

var (
	functionName = regexp.MustCompile(`^[a-zA-Z0-9_-]{1,64}$`)
	streamName   = lazy.Regexp(`^[a-zA-Z0-9_.-]{1,128}$`)
)

// New returns a function. It makes no call. Its errors quote no value, because a URL can hold a secret.
func New(c Config) (*Function, error) {
	u, err := url.Parse(c.URL)
	isServer := err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil && !strings.ContainsAny(c.URL, "?#")
	switch {
	case !ValidName(c.Name):
		return nil, errors.New("the name must have 1 to 64 letters, digits, _ or -")
	case c.URL == "aws" && (c.Protocol == "http" || c.Protocol == "http-status" || c.Protocol == "rie"):
		return nil, errors.New("the URL aws needs the protocol invoke or kinesis")
	case c.URL == "aws" && c.Keys == nil:
		return nil, errors.New("the URL aws needs a role with keys, in the file of --delivery-roles")
	case c.URL != "aws" && !isServer:
		return nil, errors.New("the URL must be aws, http://HOST:PORT[/PATH] or https://HOST:PORT[/PATH], without a user or a query")
	case isServer && !validPort(u.Port()):
		return nil, errors.New("the URL's port must be 1 to 65535")
	case c.Protocol == "kinesis" && !streamName().MatchString(c.Stream):
		return nil, errors.New("stream must be a stream's name: 1 to 128 letters, digits, _ . or -")
	case c.Protocol == "rie" && c.Concurrency > 1:
		return nil, errors.New("the emulator takes one call at a time: remove concurrency")
	}
	f := &Function{Name: c.Name, Role: c.Role, Concurrency: cmp.Or(c.Concurrency, defaultConcurrency)}
	switch c.Protocol {
	case "", "invoke":
		e := c.invoke()
		f.Invoke, f.Timeout = e.call, e.timeout
		// The emulator crashes if two calls overlap. A function with the emulator's name and no explicit settings therefore gets
		// one call at a time, until a response shows that the server is not the emulator.
		hasDefaults := c.Protocol == "" && c.Concurrency == 0
		if c.Name == emulatorName && hasDefaults {
			f.mayBeEmulator = e.watchForEmulator()
		}
	case "http":
		e := c.http()
		f.Invoke, f.Timeout = e.call, e.timeout
	case "http-status":
		e := c.httpStatus()
		f.Invoke, f.Timeout = e.call, e.timeout
	case "rie":
		e := c.rie()
		f.Invoke, f.Timeout = e.call, e.timeout
		f.Concurrency = 1
	case "kinesis":
		e := c.kinesis()
		f.Invoke, f.Timeout = e.call, e.timeout
		f.Forwards = true
	default:
		return nil, errors.New("the protocol must be invoke, http, http-status, rie or kinesis")
	}
	return f, nil
}

// ValidName reports whether Lambda allows a name for a function.
func ValidName(name string) bool { return functionName.MatchString(name) }

func validPort(port string) bool {
	n, err := strconv.ParseUint(port, 10, 16)
	return port == "" || (err == nil && n > 0)
}
