package taskspec

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/internal/lazy"
)

// Journald is the destination that stands for the journal of a task's own node.
const Journald = "journald"

// Limits of forwarding.
const (
	LogDestinationMax  = 300 // bytes
	logDestinationsMax = 64  // destinations that one zone allows
	logTagMax          = 128 // bytes, before the placeholders are replaced
)

// logSchemes maps each scheme of a syslog server to its canonical spelling. The suffix names the
// framing (RFC 6587, section 3.4). It is part of the destination that an admin allows, because a
// receiver that expects another framing may begin a record in the middle of a task's text.
var logSchemes = map[string]string{
	"tcp": "tcp", "tcp+octets": "tcp", "tcp+lf": "tcp+lf",
	"tcp+tls": "tcp+tls", "tcp+tls+octets": "tcp+tls", "tcp+tls+lf": "tcp+tls+lf",
}

// UsesLineFeeds reports whether the records for a canonical destination end with a line feed.
// Otherwise they begin with their length.
func UsesLineFeeds(destination string) bool { return strings.Contains(destination, "+lf://") }

// WithLineFeeds returns the destination of the same receiver with line feeds. The argument must be
// canonical.
func WithLineFeeds(destination string) string {
	if UsesLineFeeds(destination) {
		return destination
	}
	return strings.Replace(destination, "://", "+lf://", 1)
}

// ParseLogDestination returns the canonical spelling of a destination: Journald, or
// tcp[+tls][+lf]://HOST:PORT. As in Docker, the default port is 514. The error does not quote the
// text, which may hold a password. Errors: CodeInvalid.
func ParseLogDestination(text string) (string, error) {
	if text == Journald {
		return text, nil
	}
	refuse := func(why string) (string, error) {
		return "", warden.Hint(invalid("the destination of logs %s", why),
			"write journald, tcp://HOST:PORT or tcp+tls://HOST:PORT; for a receiver that expects line feeds, tcp+lf:// or tcp+tls+lf://")
	}
	u, err := url.Parse(text)
	switch {
	case err != nil || len(text) > LogDestinationMax:
		return refuse("is malformed")
	case u.Scheme == "udp":
		return refuse("cannot use UDP, which loses lines unnoticed")
	case u.Scheme == "unix" || u.Scheme == "unixgram":
		return refuse("cannot be a file of the node")
	case logSchemes[u.Scheme] == "":
		return refuse("is neither the journal nor a syslog server")
	case u.User != nil || u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.Fragment != "":
		return refuse("has more than a host and a port")
	}
	port, err := strconv.ParseUint(cmp.Or(u.Port(), "514"), 10, 16)
	if err != nil || port == 0 {
		return refuse("has no port from 1 to 65535")
	}
	host := DNSName(u.Hostname())
	notLabel := func(label string) bool { return !dnsLabel().MatchString(label) }
	if ip, err := netip.ParseAddr(host); err == nil && ip.Zone() == "" {
		host = ip.String()
	} else if len(host) > dnsNameMax || endsInNumber().MatchString(host) || slices.ContainsFunc(strings.Split(host, "."), notLabel) {
		return refuse("has neither a host name nor an IP address")
	}
	return logSchemes[u.Scheme] + "://" + net.JoinHostPort(host, strconv.FormatUint(port, 10)), nil
}

// CheckLogDestinations refuses too many destinations, and any that is not spelled as
// ParseLogDestination returns it. Errors: CodeInvalid, CodeTooLarge.
func CheckLogDestinations(destinations ...string) error {
	if len(destinations) > logDestinationsMax {
		return tooLarge("%d destinations of logs; the limit is %d", len(destinations), logDestinationsMax)
	}
	for _, text := range destinations {
		if canonical, err := ParseLogDestination(text); err != nil {
			return err
		} else if canonical != text {
			return invalid("the destination of logs must be spelled %s", canonical)
		}
	}
	return nil
}

// logFacilities holds the names of syslog's facilities, indexed by their numbers (RFC 5424, section
// 6.2.1).
var logFacilities = []string{"kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp",
	16: "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7"}

// ParseLogFacility returns the number of a syslog facility, given its name or number. The empty
// text means "daemon". Errors: CodeInvalid.
func ParseLogFacility(text string) (int, error) {
	text = cmp.Or(text, "daemon")
	for n, name := range logFacilities {
		if text == name || text == strconv.Itoa(n) {
			return n, nil
		}
	}
	return 0, warden.Hint(invalid("the syslog facility is unknown"), "write a name such as daemon or local0, or a number from 0 to 23")
}

var logPlaceholder = lazy.Regexp(`\{\{ *\.(ID|FullID|Name|ImageName|DaemonName) *\}\}`)

// CheckLogTag refuses a tag that cannot be the APP-NAME of a syslog record. Errors: CodeInvalid,
// CodeTooLarge.
func CheckLogTag(tag string) error {
	switch rest := logPlaceholder().ReplaceAllString(tag, ""); {
	case len(tag) > logTagMax:
		return tooLarge("the tag of logs has %d bytes; the limit is %d", len(tag), logTagMax)
	case strings.Contains(rest, "{{"):
		return warden.Hint(invalid("the tag of logs has an unknown placeholder"),
			"use {{.Name}}, {{.ID}}, {{.FullID}}, {{.ImageName}} or {{.DaemonName}}")
	case strings.ContainsFunc(rest, func(r rune) bool { return r <= ' ' || r > '~' }):
		return warden.Hint(invalid("the tag of logs has a space, or a character that is not printable ASCII"), "leave that character out")
	}
	return nil
}

// ExpandLogTag replaces Docker's placeholders in a tag with the ID, the name and the image of a
// task.
func ExpandLogTag(tag, id, name, image string) string {
	image, _, _ = strings.Cut(image, "@")
	values := map[string]string{"ID": id[:min(len(id), 12)], "FullID": id, "Name": name, "ImageName": image, "DaemonName": "warden"}
	return logPlaceholder().ReplaceAllStringFunc(tag, func(found string) string { return values[strings.Trim(found, "{. }")] })
}
