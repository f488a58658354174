package sts

import (
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/api/awsquery"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/internal/lazy"
	"shardstream/stream"
)

const minSession = 15 * time.Minute

var (
	roleARNForm     = lazy.Regexp(`^arn:[a-z-]+:iam::([0-9]{12}):role/(?:[!-~]{0,510}/)?([\w+=,.@-]{1,64})$`)
	sessionNameForm = regexp.MustCompile(`^[\w+=,.@-]{2,64}$`)
)

// assume serves AssumeRole and AssumeRoleWithWebIdentity.
func assume(c *operation.Call, action string) *kinesis.Error {
	a, failure := parseAssumption(awsquery.Form(c.Request), action == assumeWithWebIdentity)
	if failure != nil {
		return failure
	}
	session, id, failure := startSession(c, a)
	if failure != nil {
		return failure
	}
	text := awsquery.Element
	arn := stream.InPartition("arn:aws:sts::"+a.Account+":assumed-role/"+a.Role+"/"+a.Name, stream.Partition(c.Region()))
	members := "<Credentials>" + text("AccessKeyId", session.AccessKey) + text("SecretAccessKey", session.Secret.Key) +
		text("SessionToken", session.Secret.Token) + text("Expiration", session.Session.Expires.UTC().Format(time.RFC3339)) + "</Credentials>" +
		"<AssumedRoleUser>" + text("AssumedRoleId", userID(session.Session)) + text("Arn", arn) + "</AssumedRoleUser>"
	if id.Subject != "" {
		members += text("SubjectFromWebIdentityToken", id.Subject) + text("Provider", id.Name) + text("Audience", id.Audience)
	}
	c.Out = fmt.Appendf(c.Out, "<%sResult>%s</%[1]sResult>", action, members)
	return nil
}

// userID returns a session's id in AWS's form: the role's id and the session's name. A role's id is AROA and 17 characters.
func userID(s *credentials.Session) string {
	sum := sha256.Sum256([]byte(s.Role))
	return "AROA" + base32.StdEncoding.EncodeToString(sum[:])[:17] + ":" + s.Name
}

// parseAssumption ignores the parameters that only a trust policy would use, such as ExternalId and Tags.
func parseAssumption(body []byte, withToken bool) (a assumption, failure *kinesis.Error) {
	if len(body) > transport.SmallBody {
		return a, kinesis.Validation("The request is larger than 16 KiB.")
	}
	form, err := url.ParseQuery(string(body))
	if err != nil {
		return a, kinesis.Validation("The request is not a valid form.")
	}
	invalid := func(name, constraint string) *kinesis.Error {
		return kinesis.Validation(fmt.Sprintf("1 validation error detected: Value '%.200s' at '%s' failed to satisfy constraint: Member must %s",
			form.Get(name), strings.ToLower(name[:1])+name[1:], constraint))
	}
	role := roleARNForm().FindStringSubmatch(form.Get("RoleArn"))
	if role == nil {
		return a, invalid("RoleArn", "have the form arn:aws:iam::ACCOUNT:role/NAME")
	}
	a.Account, a.Role, a.Name = role[1], role[2], form.Get("RoleSessionName")
	if !sessionNameForm.MatchString(a.Name) {
		return a, invalid("RoleSessionName", `satisfy regular expression pattern: [\w+=,.@-]{2,64}`)
	}
	if form.Has("DurationSeconds") {
		seconds, _ := strconv.ParseInt(form.Get("DurationSeconds"), 10, 32) // the next check refuses what an error returns
		a.Life = time.Duration(seconds) * time.Second
		if a.Life < minSession {
			return a, invalid("DurationSeconds", "have value greater than or equal to 900")
		} else if a.Life > credentials.MaxSession {
			return a, invalid("DurationSeconds", "have value less than or equal to 43200")
		}
	}
	for name, values := range form {
		if strings.HasPrefix(name, "Policy") && strings.Join(values, "") != "" { // ignoring it would give more rights than the caller wants
			return a, kinesis.Validation("Shardstream does not support session policies. Use a role that has fewer permissions.")
		}
	}
	// Some SDKs send the token's file as it is, with a byte order mark or a line break.
	if token := strings.Trim(form.Get("WebIdentityToken"), "\ufeff \t\r\n"); withToken && token == "" {
		return a, invalid("WebIdentityToken", "have length greater than or equal to 4")
	} else if withToken {
		a.Token = token
	}
	return a, nil
}
