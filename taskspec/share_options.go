package taskspec

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"sync"

	"warden"
)

// shareOption lists options that have the same kind of value.
type shareOption struct {
	names string // separated by spaces
	value string // a pattern for the whole value; "" for flags
}

// Patterns of values.
const (
	optionNumber = `[0-9]{1,9}`
	optionID     = `[0-5]?[0-9]{1,4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]`
)

var valueHints = map[string]string{"": "write it without a value", optionNumber: "write a number", optionID: "write a number up to 65535"}

// shareOptions lists all options that a share may have, by its type; "" is for both types. See
// nfs(5) and mount.cifs(8). An option is absent if it could reach another server (mountaddr, unc,
// multichannel), use files or keys of the node (credentials, sec=krb5, multiuser, fsc), share a
// cache or a session with another mount (sharecache), or enable set-uid programs or devices. The
// option hard is absent for CIFS, because nothing can end a task that waits for such a mount.
var shareOptions = map[string][]shareOption{
	"": {
		{"ro rw sync async noexec noatime nodiratime", ""},
		{"addr", `.+`},
		{"port rsize wsize actimeo acregmax acdirmax", optionNumber},
	},
	ShareNFS: {
		{"soft hard softerr softreval tcp ac noac cto nocto lock nolock acl noacl resvport noresvport rdirplus nordirplus", ""},
		{"timeo retrans acregmin acdirmin nconnect mountport mountvers minorversion namlen", optionNumber},
		{"vers", `3|4|4\.[0-2]`}, {"proto", `tcp6?`}, {"mountproto", `(tcp|udp)6?`}, {"sec", `sys`},
		{"lookupcache", `all|none|pos|positive`}, {"local_lock", `all|flock|posix|none`},
	},
	ShareCIFS: {
		{"guest soft seal sign perm noperm brl nobrl serverino noserverino mfsymlinks nounix nocase nolease nostrictsync", ""},
		{"forceuid forcegid noforceuid noforcegid mapposix mapchars nodfs nosharesock nouser_xattr persistenthandles", ""},
		{"echo_interval closetimeo bsize", optionNumber},
		{"uid gid", optionID},
		{"file_mode dir_mode", `0?[0-7]{3}`},
		// For mount.cifs(8), a % in a user's name is the start of a password.
		{"username domain", `[^%/\\\pC]{1,128}`},
		{"vers", `2\.[01]|3|3\.0|3\.02|3\.0\.2|3\.11|3\.1\.1|default`}, {"sec", `none|ntlmssp|ntlmsspi|ntlmv2|ntlmv2i`},
		{"cache", `strict|loose|none`}, {"iocharset", `utf8`},
	},
}

// optionValues has the compiled pattern of each value in shareOptions.
var optionValues = sync.OnceValue(func() map[string]*regexp.Regexp {
	compiled := map[string]*regexp.Regexp{}
	for _, options := range shareOptions {
		for _, o := range options {
			compiled[o.value] = regexp.MustCompile(`^(?:` + o.value + `)$`)
		}
	}
	return compiled
})

// optionAliases maps other names of options to their main names.
var optionAliases = map[string]string{"nfsvers": "vers", "ip": "addr", "user": "username", "dom": "domain", "workgroup": "domain"}

// idleOptions are accepted and have no effect: they are defaults, or only mount(8) knows them.
var idleOptions = strings.Fields("defaults auto noauto nofail _netdev bg fg intr nointr exec relatime nosuid nodev")

// refusedOptions lists the unsupported options that an error may quote. Any other text could be
// part of a password.
var refusedOptions = strings.Fields("suid dev hard udp credentials cred cruid multiuser multichannel fsc sharecache unc prefixpath " +
	"mountaddr mounthost clientaddr srcaddr source context remount sloppy xprtsec setuids cifsacl sfu")

var errInlinePassword = warden.Hint(invalid("the options have a password, which everyone who sees the service could read"),
	"store the password with `wardenctl secret create NAME -`, give the service that secret, "+
		"and set the volume's option "+SecretOption+"=NAME")

// parseShareOptions returns the options under their main names. Errors: CodeInvalid.
func parseShareOptions(kind string, words []string) (map[string]string, error) {
	if slices.ContainsFunc(words, func(word string) bool { return strings.HasPrefix(strings.ToLower(word), "pass") }) {
		return nil, errInlinePassword
	}
	options, known := map[string]string{}, slices.Concat(shareOptions[""], shareOptions[kind])
	for n, word := range words {
		name, value, _ := strings.Cut(word, "=")
		name = cmp.Or(optionAliases[name], name)
		i := slices.IndexFunc(known, func(o shareOption) bool { return slices.Contains(strings.Fields(o.names), name) })
		earlier, twice := options[name]
		switch {
		case slices.Contains(idleOptions, name):
		case name == "credentials" || name == "cred":
			return nil, warden.Hint(invalid("the option credentials would read a file of the node"), warden.HintOf(errInlinePassword))
		case i < 0 && slices.Contains(refusedOptions, name):
			return nil, warden.Hint(invalid("a share of the type %s cannot have the option %s", kind, name), "leave the option out")
		case i < 0:
			return nil, warden.Hint(invalid("option number %d in o is unknown for the type %s", n+1, kind), "leave the option out")
		case !optionValues()[known[i].value].MatchString(value):
			hint := cmp.Or(valueHints[known[i].value], "the value must match "+known[i].value)
			return nil, warden.Hint(invalid("the option %s has a value that a share cannot have", name), hint)
		case twice && earlier != value:
			return nil, invalid("the option %s is given twice", name)
		default:
			options[name] = value
		}
	}
	return options, nil
}
