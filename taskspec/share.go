package taskspec

import (
	"cmp"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"

	"warden"
	"warden/internal/lazy"
	"warden/internal/placing/zonehint"
	"warden/internal/shellword"
)

// Share is a network share, as the options of Docker's volume driver "local" describe it.
type Share struct {
	Type string // ShareNFS or ShareCIFS
	// Host is the server in the device, and Server is the one that the node connects to. They
	// differ only if the option addr names another server.
	Host, Server string
	// the NFS export, or the CIFS share with an optional folder; begins with a /
	Path string
	// Options holds the options of the file system under their main names. A flag has the value "".
	Options map[string]string
	// Secret is the target of the task's secret that holds the password, or "".
	Secret string
}

// Types of shares.
const (
	ShareNFS  = "nfs"
	ShareCIFS = "cifs"
)

// SecretOption is the key among Mount.DriverOptions that names the secret with a share's password.
const SecretOption = "password_secret"

// Bounds of shares.
const (
	sharesMax       = 16 // of one task
	shareServersMax = 256
)

// IsShare reports whether the node mounts m from a server.
func (m Mount) IsShare() bool {
	return m.Type == MountVolume && len(m.DriverOptions) > 0 && !m.bindsDevice()
}

// driverWords returns the items of the driver's option "o", without the spaces around them.
func (m Mount) driverWords() []string {
	words := strings.FieldsFunc(m.DriverOptions["o"], func(r rune) bool { return r == ',' })
	for i, word := range words {
		words[i] = strings.TrimSpace(word)
	}
	return words
}

func (m Mount) bindsDevice() bool {
	return slices.ContainsFunc(m.driverWords(), func(word string) bool { return word == "bind" || word == "rbind" })
}

// Effective returns the mount that the node makes for m. A volume with the driver's option bind is
// a bind mount, and the driver's option ro makes any volume read-only. Pure.
func (m Mount) Effective() Mount {
	if m.Type != MountVolume || len(m.DriverOptions) == 0 {
		return m
	}
	words := m.driverWords()
	m.ReadOnly = m.ReadOnly || slices.Contains(words, "ro")
	m.FillsEmpty = !m.ReadOnly && !m.NoCopy && m.Subpath == ""
	if !m.bindsDevice() {
		return m
	}
	return Mount{Type: MountBind, Source: path.Join(m.DriverOptions["device"], m.Subpath), Target: m.Target, ReadOnly: m.ReadOnly,
		NonRecursive: !slices.Contains(words, "rbind"), FillsEmpty: m.FillsEmpty}
}

// checkDriver refuses options of a volume's driver that describe neither a share nor a bind mount.
// No error quotes an unknown item of the option "o", because the item may be part of a password.
func (m Mount) checkDriver() error {
	if m.Type != MountVolume {
		return invalid("it has type=%s and the options of a volume", warden.Clip(m.Type))
	}
	for _, key := range slices.Sorted(maps.Keys(m.DriverOptions)) {
		switch {
		case key == "password":
			return errInlinePassword
		case !slices.Contains([]string{"type", "device", "o", SecretOption}, key):
			return warden.Hint(invalid("the volume driver has no option %q", warden.Clip(key)),
				"the options are type, device, o and "+SecretOption)
		case len(m.DriverOptions[key]) > mountPathMax:
			return tooLarge("the option %s has more than %d bytes", key, mountPathMax)
		}
	}
	if !m.bindsDevice() {
		_, err := m.Share()
		return err
	}
	if !slices.Contains([]string{"none", "bind", "local", "volume", ""}, m.DriverOptions["type"]) || m.DriverOptions[SecretOption] != "" {
		return warden.Hint(invalid("o=bind needs type=none, and cannot have %s", SecretOption), "write type=none")
	}
	if device := m.DriverOptions["device"]; !cleanPath(path.Clean(device)) {
		return warden.Hint(invalid("the device %q is not an absolute path", warden.Clip(device)), "write the path that the nodes have")
	}
	for _, word := range m.driverWords() {
		if !slices.Contains([]string{"bind", "rbind", "ro", "rw", "nosuid", "nodev", "defaults"}, word) {
			return warden.Hint(invalid("o=bind has an option that a bind mount cannot have"), "the options are bind, rbind, ro and rw")
		}
	}
	return nil
}

// Share parses the options of a mount for which IsShare is true. Errors: CodeInvalid.
func (m Mount) Share() (s Share, err error) {
	device, found, form := m.DriverOptions["device"], false, ""
	switch kind := m.DriverOptions["type"]; kind {
	case "nfs", "nfs4":
		s.Type, form = ShareNFS, "SERVER:/PATH"
		s.Host, s.Path, found = strings.Cut(device, ":/")
	case "cifs", "smb3":
		s.Type, form = ShareCIFS, "//SERVER/SHARE"
		device, found = strings.CutPrefix(device, "//")
		s.Host, s.Path, _ = strings.Cut(device, "/")
		found = found && path.Clean("/"+s.Path) != "/"
	case "tmpfs":
		return s, warden.Hint(invalid("a volume cannot have the type tmpfs"), "give the mount itself the type tmpfs")
	case "efs", "aznfs": // These helpers of mount(8) add TLS, which the type nfs would lose.
		return s, warden.Hint(invalid("a volume cannot have the type %q", kind), "to keep its encryption, "+mountOnNodes)
	default:
		return s, warden.Hint(invalid("a volume cannot have the type %q", warden.Clip(kind)), "use nfs, nfs4 or cifs, or none with o=bind")
	}
	s.Path, s.Secret = path.Clean("/"+s.Path), m.DriverOptions[SecretOption]
	if s.Options, err = parseShareOptions(s.Type, m.driverWords()); err != nil {
		return s, err
	}
	if m.DriverOptions["type"] == "nfs4" {
		s.Options["vers"] = cmp.Or(s.Options["vers"], "4")
	}
	addr := s.Options["addr"]
	delete(s.Options, "addr")
	s.Host, s.Server = ShareServer(cmp.Or(s.Host, addr)), ShareServer(cmp.Or(addr, s.Host))
	switch {
	case !found || !cleanPath(s.Path) || strings.ContainsAny(s.Path, `,\`):
		return s, invalid("the device is not %s, with a path that has no comma or backslash", form)
	case !validServer(s.Host) || !validServer(s.Server):
		return s, warden.Hint(invalid("the server is not a host name or an IP address"),
			"write the device as "+form+", or add addr=SERVER to o. A port goes into o, as port=NUMBER")
	case s.Secret != "" && s.Type != ShareCIFS:
		return s, invalid("NFS has no passwords, so the volume cannot have %s", SecretOption)
	case s.Secret != "" && s.Options["username"] == "":
		return s, warden.Hint(invalid("the volume has a password, but no user"), "add username=NAME to o")
	}
	return s, nil
}

// String returns the share in the form of a device.
func (s Share) String() string {
	switch {
	case s.Type == ShareCIFS:
		return "//" + s.Host + s.Path
	case strings.Contains(s.Host, ":"):
		return "[" + s.Host + "]:" + s.Path
	}
	return s.Host + ":" + s.Path
}

// CheckShares refuses the options of volume drivers that no node can honour. Errors: CodeInvalid,
// CodeTooLarge.
//
// Check includes this check only for managers, for the same reason as CheckSecretEnv.
func CheckShares(s Spec) error {
	shares := 0
	for _, m := range s.Mounts {
		if len(m.DriverOptions) == 0 {
			continue
		}
		if err := cmp.Or(m.checkDriver(), m.checkShareFiles(s)); err != nil {
			return warden.Wrap("the volume at "+warden.Clip(m.Target), err)
		}
		if m.IsShare() {
			shares++
		}
	}
	if shares > sharesMax {
		return tooLarge("%d network shares; the limit is %d", shares, sharesMax)
	}
	return nil
}

// checkShareFiles refuses a password_secret that names no secret of the task. It also refuses
// updates in place for the password, and for files inside the share. A mount cannot change its
// password, and the daemon must not depend on a server while the task runs.
func (m Mount) checkShareFiles(s Spec) error {
	secret := m.DriverOptions[SecretOption]
	holdsPassword := func(f File) bool { return secret != "" && SecretTarget(f.Target) == SecretTarget(secret) }
	if secret != "" && !slices.ContainsFunc(s.Files, holdsPassword) {
		// The error does not quote the name, because it may be the password itself.
		return warden.Hint(invalid("%s names no secret of the service", SecretOption),
			"give the service the secret, with --secret or the key secrets, and name the secret's target")
	}
	for _, f := range slices.Concat(s.Files, s.Configs) {
		if f.OnChange != "" && f.OnChange != OnChangeRestart && m.IsShare() && (holdsPassword(f) || Within(f.Target, m.Target)) {
			return warden.Hint(invalid("%q has on-change=%s, but a share's password and the files inside a share cannot change in place",
				warden.Clip(f.Secret), f.OnChange), "leave out on-change, so that a new version replaces the tasks")
		}
	}
	return nil
}

// ShareServer returns the canonical spelling of a server's host name or IP address. Pure.
func ShareServer(text string) string {
	if addr, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(text, "["), "]")); err == nil {
		return addr.Unmap().String()
	}
	return strings.ToLower(text)
}

// serverName matches a host name. Its last label begins with a letter, because some resolvers read
// a name such as 0x7f.1 as an address.
var serverName = lazy.Regexp(`^([a-z0-9_-]+\.)*[a-z][a-z0-9_-]*\.?$`)

func validServer(text string) bool {
	if addr, err := netip.ParseAddr(text); err == nil {
		return addr.Zone() == "" && !addr.IsUnspecified() && text == ShareServer(text)
	}
	return len(text) <= 253 && serverName().MatchString(text)
}

// ChangeShareServers applies the removals and then the additions to a zone's servers. The result is
// sorted and has no duplicates. Pure.
func ChangeShareServers(now, remove, add []string) []string {
	next := slices.Clone(now)
	for _, text := range remove {
		next = slices.DeleteFunc(next, func(have string) bool { return have == ShareServer(text) })
	}
	for _, text := range add {
		next = append(next, ShareServer(text))
	}
	slices.Sort(next)
	return slices.Compact(next)
}

func checkShareServers(servers []string) error {
	if len(servers) > shareServersMax {
		return tooLarge("%d servers of shares; the limit is %d", len(servers), shareServersMax)
	}
	for _, server := range servers {
		if !validServer(server) {
			return warden.Hint(invalid("%q is not a host name or an IP address", warden.Clip(server)),
				"name the server without a port or a path")
		}
	}
	return nil
}

// checkShare refuses a share on a server that the zone does not list, unless had mounts the same
// share. The host in the device counts even if addr names another server, because the kernel looks
// that host up when it connects again.
func (p Policy) checkShare(zone string, m Mount, had *Program) error {
	if had != nil && slices.ContainsFunc(had.Mounts, func(h Mount) bool { return maps.Equal(h.DriverOptions, m.DriverOptions) }) {
		return nil
	}
	s, err := m.Share()
	if err != nil {
		return warden.Wrap("the volume at "+warden.Clip(m.Target), err)
	}
	allowed := func(name string) bool { return slices.Contains(p.ShareServers, name) }
	lacks := slices.DeleteFunc(slices.Compact([]string{s.Server, s.Host}), allowed)
	if len(lacks) == 0 {
		return nil
	}
	err = warden.Errorf(warden.CodeWrongZone, "", "zone %s does not allow shares of the server %s", zone, strings.Join(lacks, " or "))
	return zonehint.Hint(err, zonehint.Offer{Lead: "an admin can allow it", Flags: shellword.Flags("--share-server-add", lacks), Zone: zone})
}
