package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"warden"
	"warden/advertise"
	"warden/api"
	"warden/ca"
	"warden/cmd/warden/internal/convert"
	"warden/cmd/warden/internal/hostsetup"
	"warden/internal/durable"
	"warden/internal/systemd"
	"warden/internal/unixsocket"
)

// runningDaemon describes the host's daemon. It is zero if the daemon does not answer.
type runningDaemon struct {
	*api.InfoReply
	variables, flags convert.Settings // nil if /proc does not show them
	lacksGroup       bool             // its account has joined a group since its start
}

// needsUpgrade is like api.Node.NeedsUpgrade.
func (d runningDaemon) needsUpgrade() bool { return d.GetApplyVersion() < warden.OldestVersion }

// checkDaemonVersion refuses to set up a new host with an old daemon, which may ignore settings
// such as --guard and --seal.
func (s *setup) checkDaemonVersion(context.Context) error {
	if s.member != nil || !s.daemon.needsUpgrade() {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "the running daemon is too old for this command"),
		"run `systemctl restart warden` with this version installed, and repeat this command; it has used no token")
}

// askDaemon updates s.daemon. With wait, the daemon has a minute to open its socket.
func (s *setup) askDaemon(ctx context.Context, wait bool) error {
	s.daemon = runningDaemon{}
	err := s.ask(ctx, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		s.daemon.InfoReply, err = api.NewLocalClient(conn).Info(ctx, &api.InfoRequest{Host: true}, grpc.WaitForReady(wait))
		return err
	})
	if err != nil {
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "the daemon does not answer at %s", s.socket()),
			"see why with `systemctl status warden`, check "+convert.SettingsFile+", and repeat the command")
	}
	proc := fmt.Sprintf("/proc/%d/", listenerOf(s.socket()))
	cmdline, _ := os.ReadFile(proc + "cmdline")
	if environ, err := os.ReadFile(proc + "environ"); err == nil {
		s.daemon.variables, s.daemon.flags = hostsetup.OfProcess(string(environ), string(cmdline))
	}
	return s.checkDaemon()
}

// listenerOf returns the ID of the process that listens on a socket, or 0.
func listenerOf(socket string) int32 {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return 0
	}
	defer conn.Close()
	peer, err := unixsocket.Peer(conn)
	if err != nil {
		return 0
	}
	return peer.Pid
}

// inForce returns the file's settings together with those of the admin's own unit or drop-in.
func (s *setup) inForce() convert.Settings {
	all := convert.Settings{}
	for _, part := range []convert.Settings{s.daemon.variables, s.settings, s.daemon.flags} {
		maps.Copy(all, part)
	}
	return all
}

func thisHost() (advertise.Host, error) {
	interfaces, err := advertise.Interfaces()
	return advertise.Host{Port: strconv.Itoa(warden.DefaultPort), Interfaces: interfaces}, err
}

// managers returns the addresses of the managers that the host joins or knows.
func (s *setup) managers() (addresses []string) {
	for _, m := range s.daemon.GetManagers() {
		addresses = append(addresses, m.GetAddress())
	}
	return slices.Concat(s.request.Addresses, addresses)
}

// ownAddress returns the address at which the other nodes reach this host.
func (s *setup) ownAddress(host advertise.Host, have convert.Settings) (netip.Addr, error) {
	given := []string{s.request.Advertise, have["WARDEN_ADVERTISE"], have["WARDEN_LISTEN"], s.daemon.GetAddress()}
	return hostsetup.OwnAddress(host, given, s.managers())
}

func (s *setup) writeSettings(context.Context) error {
	host, err := thisHost()
	if err != nil {
		return err
	}
	if _, err := host.Open(s.request.Advertise); err != nil {
		return err
	}
	var own netip.Addr
	have := s.inForce()
	if !have.Has(hostsetup.Metrics) {
		if own, err = s.ownAddress(host, have); err != nil {
			return err
		}
	}
	lines, warnings := hostsetup.Missing(have, s.role != ca.RoleWorker, own, hostsetup.IsTaken)
	for _, text := range warnings {
		s.warn(text)
	}
	// A member keeps its name, because constraints may refer to it.
	if s.hostname != "" && s.member == nil && !have.Has(hostsetup.Hostname) {
		lines = append(lines, hostsetup.Hostname+"="+s.hostname)
	}
	// The last line of a variable counts.
	if s.seal != "" && s.seal != sealIn(s.settings) {
		lines = append(lines, hostsetup.Seal+"="+s.seal)
	}
	if len(lines) == 0 {
		return nil
	}
	if err := convert.AddSettings(convert.SettingsFile, lines); err != nil {
		return err
	}
	s.settings = convert.ReadSettings()
	s.did("Added to %s:", convert.SettingsFile)
	for _, line := range lines {
		s.say("    %s", line)
	}
	return nil
}

// convertsHost reports whether this run takes root away. A member would be locked afterwards.
func (s *setup) convertsHost() bool { return s.role == ca.RoleManager && s.member == nil }

// makeBackupFolder gives the daemon's user the usual folder. One that the admin chose stays as it
// is, because other programs may use it. The conversion warns if the account cannot write there.
func (s *setup) makeBackupFolder(context.Context) (err error) {
	const dir = hostsetup.BackupFolder
	if s.role == ca.RoleWorker || filepath.Clean(s.inForce()[hostsetup.BackupDir]) != dir {
		return nil
	}
	var owner convert.Owner
	if owner.UID, _ = foreignOwner(s.dir); s.convertsHost() {
		if owner, err = convert.MakeAccount(); err != nil {
			return err
		}
	}
	var stat unix.Stat_t
	if unix.Lstat(dir, &stat) == nil && (stat.Uid != 0 || owner.UID == 0) {
		return nil
	}
	parent := filepath.Dir(dir)
	if err := cmp.Or(os.MkdirAll(parent, 0o755), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	if err := cmp.Or(os.Lchown(dir, owner.UID, owner.GID), durable.SyncDir(parent)); err != nil {
		return err
	}
	s.did("Prepared %s for backups.", dir)
	return nil
}

// enableUnit makes the node come back after a reboot.
func (s *setup) enableUnit(context.Context) error {
	if !systemd.IsInit() {
		s.warn("systemd does not run here, so have your init system start `warden run` at each boot")
		return nil
	}
	changed, err := convert.EnableAtBoot(listenerOf(s.socket()))
	switch {
	case err != nil && s.daemon.InfoReply == nil:
		return err
	case err != nil: // Another supervisor may run the daemon.
		s.differ("systemd will not start the daemon after a reboot: "+err.Error(), cmp.Or(warden.HintOf(err), "run `systemctl enable warden`"))
	case changed:
		s.did("Enabled the daemon's unit, so that it starts at each boot.")
	}
	return nil
}

func (s *setup) dropRoot(ctx context.Context) error {
	if !s.convertsHost() || isRootless(s.dir) && s.daemon.InfoReply != nil {
		return nil
	}
	if !systemd.IsInit() && s.daemon.InfoReply != nil {
		return withoutSystemd("stop the daemon, so that its files can go to the account " + convert.Account)
	}
	s.changed = true
	if err := s.conversion.run(ctx); err != nil || s.units == nil {
		return err
	}
	return s.askDaemon(ctx, true)
}

// startDaemon makes the daemon run with the file's settings.
func (s *setup) startDaemon(ctx context.Context) error {
	systemctl := func(verb, done string) error {
		if !systemd.IsInit() {
			return withoutSystemd(verb + " `warden run` as the owner of " + s.dir + ", with the variables of " + convert.SettingsFile)
		}
		if err := convert.Systemctl(verb); err != nil {
			return err
		}
		s.did("%s the daemon.", done)
		return s.askDaemon(ctx, true)
	}
	if s.daemon.InfoReply == nil {
		if err := systemctl("start", "Started"); err != nil {
			return err
		}
	}
	isStale := s.changed // without a view of the daemon's process
	if s.daemon.variables != nil {
		isStale = hostsetup.IsStale(s.settings, s.daemon.variables, s.daemon.flags)
	}
	switch {
	case !isStale && !s.daemon.lacksGroup:
	case s.tpmFails && s.wasSealed():
		s.differ("the daemon lacks some settings, but a restart would lock this worker", "repair its TPM, and repeat this command")
	case s.daemon.GetRole() == api.Role_ROLE_MANAGER || s.member != nil && s.role != ca.RoleWorker:
		s.warn("the new settings apply after `systemctl restart warden`. " +
			"Restart one manager at a time. With autolock, have the unlock key ready")
	default:
		return systemctl("restart", "Restarted")
	}
	return nil
}

func withoutSystemd(step string) error {
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "systemd does not run here, so one step is left to you"),
		step+". Then repeat this command; it has used no token")
}
