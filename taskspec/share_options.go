package taskspec

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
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
	optionMode   = `0?[0-7]{3}`
	// For mount.cifs(8), a % in a user's name is the start of a password.
	optionName = `[^%/\\\pC]{1,128}`
)

var valueHints = map[string]string{
	"":           "write it without a value",
	optionNumber: "write a number",
	optionID:     "write a number up to 65535",
	optionMode:   "write an octal mode with a leading 0 and without the set-uid bit, such as 0664 or 02775",
	optionName:   "write username=NAME,domain=DOMAIN, and name the password's secret in " + SecretOption,
}

// shareOptions lists the options that a share may have, by its type; "" is for both types. See
// nfs(5) and mount.cifs(8). An option is absent if it could reach another server (mountaddr, unc,
// max_connect), use files or keys of the node (credentials, sec=krb5, multiuser, fsc), share a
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
		{"file_mode dir_mode", optionMode},
		{"username domain", optionName},
		{"vers", `2\.[01]|3|3\.0|3\.02|3\.0\.2|3\.11|3\.1\.1|default`}, {"sec", `none|ntlmssp|ntlmsspi|ntlmv2|ntlmv2i`},
		{"cache", `strict|loose|none`}, {"iocharset", `utf8`},
	},
}

// newShareOptions adds the options and values that need warden.NewOptionsVersion.
var newShareOptions = map[string][]shareOption{
	"": {{"nosymfollow", ""}},
	ShareNFS: {
		{"nosharecache dirsync", ""},
		{"bsize", optionNumber},
		{"write", `lazy|eager|wait`},
		{"xprtsec", `tls`}, // With mtls, the mount would use the node's key.
	},
	ShareCIFS: {
		{"noacl nodelete dynperm nomapposix nomapchars noposix nolinux noposixpaths ignorecase user_xattr nosparse", ""},
		{"strictsync rwpidforward forcemandatorylock nohandlecache nopersistenthandles resilienthandles noblocksend noautotune", ""},
		{"rasize esize max_credits handletimeout retrans", optionNumber},
		{"snapshot", `[0-9]{1,19}`},
		// The mount is nosuid, so set-gid gives a program nothing.
		{"file_mode dir_mode", `0[0-3][0-7]{3}`},
		{"cache", `ro|singleclient`},
		// Nodes do not pass these options on; see Share.AsksForChannels.
		{"multichannel", ""}, {"max_channels", optionNumber},
	},
}

// newIdleOptions is like idleOptions, for warden.NewOptionsVersion.
var newIdleOptions = map[string][]shareOption{
	"":       {{"atime diratime nouser sloppy", ""}, {systemdOptions, `.*`}},
	ShareNFS: {{"nofsc nomigration notrunkdiscovery", ""}, {"retry", optionNumber}, {"xprtsec", `none`}},
	// A guest's empty password or name means the same as none. nosetuids is the default, and Linux
	// 6.12 reads it as its opposite.
	ShareCIFS: {{"password pass username domain nomultichannel nosetuids", ""}},
}

// systemdOptions is the name of all options that begin with this text and a dot.
const systemdOptions = "x-systemd"

// optionsOf returns the rows of the tables that apply to a type of share.
func optionsOf(kind string, tables ...map[string][]shareOption) (rows []shareOption) {
	for _, table := range tables {
		rows = slices.Concat(rows, table[""], table[kind])
	}
	return rows
}

// optionValues has the compiled pattern of each value in the tables.
var optionValues = sync.OnceValue(func() map[string]*regexp.Regexp {
	compiled := map[string]*regexp.Regexp{}
	for _, kind := range []string{ShareNFS, ShareCIFS} {
		for _, o := range optionsOf(kind, shareOptions, newShareOptions, newIdleOptions) {
			compiled[o.value] = regexp.MustCompile(`^(?:` + o.value + `)$`)
		}
	}
	return compiled
})

// optionAliases maps other names of options to their main names.
var optionAliases = map[string]string{"nfsvers": "vers", "ip": "addr", "user": "username", "dom": "domain", "workgroup": "domain"}

// idleOptions are accepted and have no effect: they are defaults, or only mount(8) knows them.
var idleOptions = strings.Fields("defaults auto noauto nofail _netdev bg fg intr nointr exec relatime nosuid nodev")

// An error quotes only the names of known options, such as the unsupported ones in these two lists.
// Any other text could be part of a password.
var (
	// needlessOptions protect nothing, so a hint may advise leaving them out.
	needlessOptions = strings.Fields("suid dev hard udp rdma fsc sharecache unc mountaddr mounthost clientaddr source remount " +
		"sfu multichannel max_connect trunkdiscovery migration witness netbiosname")
	// protectingOptions encrypt, authenticate or restrict. The last three belong to Amazon's EFS.
	protectingOptions = strings.Fields("cruid multiuser prefixpath srcaddr context setuids cifsacl idsfromsid modefromsid users " +
		"tls iam accesspoint")
)

// mountOnNodes is the way to use any option that a share cannot have.
const mountOnNodes = "mount the share on each node, and give the service a bind mount of that folder"

var errInlinePassword = warden.Hint(invalid("the options have a password, which everyone who sees the service could read"),
	"store the password with `wardenctl secret create NAME -`, give the service that secret, "+
		"and set the volume's option "+SecretOption+"=NAME")

// splitOption returns the main name and the value of an item of the driver's option "o".
func splitOption(word string) (name, value string) {
	name, value, _ = strings.Cut(word, "=")
	if strings.HasPrefix(name, systemdOptions+".") {
		name = systemdOptions
	}
	return cmp.Or(optionAliases[name], name), value
}

func (o shareOption) has(name string) bool { return slices.Contains(strings.Fields(o.names), name) }

// listed reports whether one of the tables allows an item for a type of share.
func listed(kind, word string, tables ...map[string][]shareOption) bool {
	name, value := splitOption(word)
	return slices.ContainsFunc(optionsOf(kind, tables...), func(o shareOption) bool {
		return o.has(name) && optionValues()[o.value].MatchString(value)
	})
}

// parseShareOptions returns the options under their main names. Errors: CodeInvalid.
func parseShareOptions(kind string, words []string) (map[string]string, error) {
	for _, word := range words {
		if strings.HasPrefix(strings.ToLower(word), "pass") && !listed(kind, word, newIdleOptions) {
			return nil, errInlinePassword
		}
	}
	options := map[string]string{}
	for n, word := range words {
		name, value := splitOption(word)
		switch earlier, twice := options[name]; {
		case slices.Contains(idleOptions, name) || listed(kind, word, newIdleOptions):
		case !listed(kind, word, shareOptions, newShareOptions):
			return nil, refuseOption(kind, name, value, n+1)
		case twice && earlier != value:
			return nil, invalid("the option %s is given twice", name)
		default:
			options[name] = value
		}
	}
	return options, nil
}

// refuseOption explains why a share cannot have the option at a position. No hint advises giving up
// a protection, and an unknown option may be one.
func refuseOption(kind, name, value string, position int) error {
	known := optionsOf(kind, shareOptions, newShareOptions, newIdleOptions)
	i := slices.IndexFunc(known, func(o shareOption) bool { return o.has(name) })
	badValue := invalid("the option %s has a value that a share cannot have", name)
	badName := invalid("a share of the type %s cannot have the option %s", kind, name)
	switch {
	case name == "credentials" || name == "cred":
		return warden.Hint(invalid("the option credentials would read a file of the node"), warden.HintOf(errInlinePassword))
	case name == "sec" && strings.Contains(value, "krb5"), name == "xprtsec" && value == "mtls":
		return warden.Hint(badValue, "the task would use the node's keys; to keep this protection, "+mountOnNodes)
	case i >= 0:
		return warden.Hint(badValue, cmp.Or(valueHints[known[i].value], "the value must match "+known[i].value))
	case name == "xprtsec":
		return warden.Hint(badName, "write seal, which encrypts a CIFS share")
	case name == "seal" || name == "sign":
		return warden.Hint(badName, "write xprtsec=tls, which encrypts an NFS share")
	case slices.Contains(protectingOptions, name):
		return warden.Hint(badName, "to keep this protection, "+mountOnNodes)
	case slices.Contains(needlessOptions, name):
		return warden.Hint(badName, "leave the option out")
	}
	return warden.Hint(invalid("option number %d in o is unknown for the type %s", position, kind),
		"check its spelling; for an option that Warden lacks, "+mountOnNodes)
}

// AsksForChannels reports whether the options ask for several connections to a CIFS server. Nodes
// open only one, because the kernel would dial any address that the server names, whatever the zone
// allows.
func (s Share) AsksForChannels() bool {
	_, several := s.Options["multichannel"]
	return several || cmp.Or(s.Options["max_channels"], "1") != "1"
}

// newShareOption names the first option of a valid share that needs warden.NewOptionsVersion, or
// returns "".
func newShareOption(mounts []Mount) string {
	for _, m := range mounts {
		if !m.IsShare() {
			continue
		}
		s, err := m.Share()
		for _, word := range m.driverWords() {
			if err == nil && listed(s.Type, word, newShareOptions, newIdleOptions) {
				return "the share's option " + strconv.Quote(warden.Clip(word))
			}
		}
	}
	return ""
}

// checkShareVersion refuses the options that the managers of an apply version refuse.
func checkShareVersion(mounts []Mount, applyVersion uint32) error {
	if applyVersion >= warden.NewOptionsVersion {
		return nil
	}
	if option := newShareOption(mounts); option != "" {
		return warden.Hint(invalid("older managers do not support %s", option),
			"upgrade all managers first: `wardenctl status` names the others")
	}
	return nil
}
