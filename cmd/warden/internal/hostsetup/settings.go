package hostsetup

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"warden/advertise"
	"warden/api"
	"warden/cmd/warden/internal/convert"
)

// The variables that a host gets, and the folder for a manager's backups.
const (
	Metrics      = "WARDEN_METRICS"
	Hostname     = "WARDEN_HOSTNAME"
	Seal         = "WARDEN_SEAL"
	DockerListen = "WARDEN_DOCKER_LISTEN"
	BackupDir    = "WARDEN_BACKUP_DIR"
	BackupFolder = "/var/backups/warden"
)

// OwnAddress returns the address of this host in the cluster's network. That is the first of the
// given addresses or interfaces that the host has, or else the source of its route to a manager, or
// else its only address. Errors: CodeInvalid with a hint.
func OwnAddress(host advertise.Host, given, managers []string) (netip.Addr, error) {
	for _, text := range given {
		if ip := Resolve(host, text); host.Has(ip) {
			return ip, nil
		}
	}
	for _, manager := range managers {
		if conn, err := net.Dial("udp", manager); err == nil { // This sends no packet.
			return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), conn.Close()
		}
	}
	address, err := host.Address("")
	at, _ := netip.ParseAddrPort(address)
	return at.Addr(), err
}

// Resolve returns the IP address that an interface, an address or a name stands for. It returns the
// zero address if there is none that another host could use.
func Resolve(host advertise.Host, text string) netip.Addr {
	address, _ := host.Address(text)
	at, err := net.ResolveUDPAddr("udp", address)
	// Debian resolves the host's own name to a loopback address.
	if text == "" || err != nil || at.IP.IsLoopback() {
		return netip.Addr{}
	}
	return at.AddrPort().Addr().Unmap()
}

// NeedsIPv6 reports whether the host has a route to the internet only in IPv6, or has only IPv6
// addresses. Pure.
func NeedsIPv6(host advertise.Host, families *api.HostFamilies) bool {
	has := func(is func(netip.Addr) bool) bool {
		return slices.ContainsFunc(host.Interfaces, func(i advertise.Interface) bool {
			isUsable := func(a netip.Addr) bool { return is(a) && a.IsGlobalUnicast() }
			return i.Reach != advertise.Inward && slices.ContainsFunc(i.Addrs, isUsable)
		})
	}
	routesOnlyIPv6 := families.GetRoutesIpv6() && !families.GetRoutesIpv4()
	return routesOnlyIPv6 || (has(netip.Addr.Is6) && !has(netip.Addr.Is4))
}

// Missing returns the lines that the settings lack. A variable that is set stays as it is, even if
// it is empty. own is the host's address, and isTaken reports whether a program listens at an
// address. Pure, apart from isTaken.
func Missing(have convert.Settings, isManager bool, own netip.Addr, isTaken func(string) bool) (lines, warnings []string) {
	listen := func(name, host, port string) {
		// The daemon does not start if the address is taken.
		if address := net.JoinHostPort(host, port); isTaken(address) {
			warnings = append(warnings, fmt.Sprintf("%s stays unset, because another program uses %s. Choose another port in %s",
				name, address, convert.SettingsFile))
		} else {
			lines = append(lines, name+"="+address)
		}
	}
	if !have.Has(Metrics) {
		// VPNs such as Tailscale use the range of RFC 6598.
		if !own.IsPrivate() && !own.IsLoopback() && !netip.MustParsePrefix("100.64.0.0/10").Contains(own) {
			warnings = append(warnings, fmt.Sprintf("metrics stay on loopback, because they need no password and %s is a public address. "+
				"Once a firewall admits only Prometheus, change %s in %s", own, Metrics, convert.SettingsFile))
			own = netip.MustParseAddr("127.0.0.1")
		}
		listen(Metrics, own.String(), "9377")
	}
	if isManager && !have.Has(DockerListen) {
		// Like the manager's own port, this one serves only callers with a certificate.
		host, _, _ := net.SplitHostPort(have["WARDEN_LISTEN"])
		listen(DockerListen, cmp.Or(host, "0.0.0.0"), "2376")
	}
	if isManager && !have.Has(BackupDir) {
		lines = append(lines, BackupDir+"="+BackupFolder)
	}
	return lines, warnings
}

// IsTaken reports whether a program listens at a TCP address of this host.
func IsTaken(address string) bool {
	l, err := net.Listen("tcp", address)
	if err == nil {
		l.Close()
	}
	return errors.Is(err, syscall.EADDRINUSE)
}

// OfProcess returns the variables of a daemon, and those that its flags stand for. The arguments
// are the files environ and cmdline of proc(5). Pure.
func OfProcess(environ, cmdline string) (variables, flags convert.Settings) {
	variables, flags = convert.Settings{}, convert.Settings{}
	for entry := range strings.SplitSeq(environ, "\x00") {
		if name, value, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "WARDEN_") {
			variables[name] = value
		}
	}
	for _, flag := range strings.Split(cmdline, "\x00--")[1:] {
		name, value, _ := strings.Cut(strings.Replace(strings.TrimSuffix(flag, "\x00"), "\x00", "=", 1), "=")
		flags["WARDEN_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))] = value
	}
	return variables, flags
}

// IsStale reports whether a daemon with these variables and flags lacks a setting of the file. It
// does not compare a value whose quotes or escapes only systemd understands. Pure.
func IsStale(file, variables, flags convert.Settings) bool {
	for name, value := range file {
		if strings.HasPrefix(name, "WARDEN_") && !flags.Has(name) && variables[name] != value &&
			!strings.ContainsAny(value+variables[name], "\"'\\\n") {
			return true
		}
	}
	return false
}
