package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/cmd/warden/internal/convert"
	"warden/cmd/warden/internal/hostsetup"
	"warden/daemon"
	"warden/discovery"
)

// roleServer is a manager that also runs tasks.
const roleServer = "server"

func setupCommand() *cobra.Command {
	var s setup
	cmd := &cobra.Command{
		Use:   "setup [--first] manager|server|worker [ADDR...]",
		Short: "Prepare this host for production, and join it to a cluster",
		Long: `Prepare this host for production, and join it to a cluster. A manager runs without root, and takes no tasks. A worker runs
tasks. A server is a manager that also runs tasks, so it stays root.

The command adds the settings for metrics, backups and Docker's port that /etc/warden/environment lacks, enables the daemon's
unit, restarts the daemon if necessary, and joins. It prints the commands that open the host's firewall, but does not run them.

Standard input takes the output of "wardenctl swarm join-token". A bare token also needs ADDR, a manager's address or a URL of
discovery. A token typed at a terminal stays hidden.

You can repeat the command. A host that has joined needs no token, and a manager that has joined is never restarted. Unless the host
differs from your arguments, the last line is "This host is set up." or "Nothing changed."

# TPM
With --seal tpm, a worker seals its keys to its TPM, so that a copy of its disk cannot act as the node. A manager uses the TPM to
unlock itself, if the cluster allows that. The command tries the TPM before it changes anything.
--seal off stores a worker's keys in clear again.

The token and the zone key may be the output of "wardenctl seal". The host opens them with its TPM, even without --seal tpm.`,
		Example: `  warden setup --first manager
  wardenctl swarm join-token --uses 1 manager | ssh m2 warden setup manager
  warden setup --seal tpm --token-file w7.token worker 10.0.0.1
  warden setup --wait 1h --token-file /run/token worker 10.0.0.1`,
		ValidArgs: []string{ca.RoleManager, roleServer, ca.RoleWorker},
		RunE: func(cmd *cobra.Command, args []string) error {
			s.cmd = cmd
			if err := s.readArguments(args); err != nil {
				return err
			}
			return warden.Wrap("setting up this host", s.run(cmd.Context()))
		},
	}
	f := cmd.Flags()
	f.BoolVar(&s.first, "first", false, "join nothing, because \"wardenctl swarm init\" will create the cluster on this host")
	f.StringVar(&s.tokenFile, "token-file", "-", "file with the join token, \"-\" for standard input")
	f.StringVar(&s.request.Advertise, "advertise-addr", "",
		"interface, IP address or host name where other nodes and Prometheus reach this host (default: detected)")
	f.StringVar(&s.hostname, "hostname", "", "name under which this host joins (default: its host name)")
	f.DurationVar(&s.wait, "wait", 0, "keep trying for this long, such as 1h, while no manager answers; a refused token fails at once")
	f.StringVar(&s.guard.pin, "guard", "", "pin of the guarded zone that this worker joins; take it from a signer, never from a manager")
	f.StringVar(&s.guard.keyFile, "guard-key", "", "file with the zone key for --guard")
	f.StringVar(&s.seal, "seal", "", "whether this node seals its keys to its TPM: tpm or off (default: no change)")
	return cmd
}

// setup is one run of `warden setup`.
type setup struct {
	conversion
	role, tokenFile string
	hostname, seal  string
	first           bool
	wait            time.Duration // counts from began
	began           time.Time
	guard           guardOptions

	member  *autolock.KeyFile // nil if the host belonged to no cluster at the start
	ticket  *hostsetup.Ticket // nil without a token
	sources []*discovery.Source
	request api.LocalJoinRequest
	daemon  runningDaemon
	joined  string // the zone that the host has joined in this run
	changed bool
	differs bool // the host is not as the command line asks

	tpmFails bool   // for a member, which goes on nevertheless
	tpmGroup string // the group that the account must join to use the TPM, or ""
}

// nodeRole returns the role that the cluster knows the host by.
func (s *setup) nodeRole() string {
	if s.role == roleServer {
		return ca.RoleManager
	}
	return s.role
}

func (s *setup) say(format string, args ...any) {
	fmt.Fprintf(s.cmd.OutOrStdout(), format+"\n", args...)
}

// did reports a change of the host.
func (s *setup) did(format string, args ...any) {
	s.changed = true
	s.say(format, args...)
}

// run keeps no record of its progress. Each step looks at the host, and does what is left.
func (s *setup) run(ctx context.Context) error {
	if os.Geteuid() != 0 {
		return warden.Hint(warden.Errorf(warden.CodePermissions, "", "only root can write the host's settings"),
			"run the command with sudo")
	}
	// The account must be able to enter new parent folders.
	defer syscall.Umask(syscall.Umask(0o022))
	defer func() { clear(s.request.Guard.GetKeys()) }()
	s.began, s.settings = time.Now(), convert.ReadSettings()
	s.dir = cmp.Or(s.settings["WARDEN_STATE_DIR"], warden.DefaultStateDir)
	for _, step := range []func(context.Context) error{
		// These steps change nothing.
		s.readHost, s.readTicket, s.checkMember, s.checkHostname, s.checkSeal, s.prepareJoin,
		s.writeSettings, s.makeBackupFolder, s.grantTPM, s.enableUnit, s.dropRoot, s.startDaemon,
		s.checkDaemonVersion, s.checkDaemonSeals,
	} {
		if err := cmp.Or(step(ctx), ctx.Err()); err != nil {
			return err
		}
	}
	var err error
	switch {
	case s.member != nil:
		s.awaitSeal(ctx)
		err = s.reportMember(ctx)
	case !s.first:
		err = s.patiently(ctx, func() error { return s.join(ctx) })
	}
	if err == nil {
		s.reportSeal()
		err = s.compareAddress(ctx)
	}
	s.adviseFirewall(ctx) // A closed port may be the reason for err.
	if err != nil {
		return err
	}
	if s.first && s.member == nil {
		s.adviseInit()
	}
	s.adviseIPv6()
	switch {
	case s.differs:
		s.say("This host differs from what you asked for: see the warnings.")
	case s.changed:
		s.say("This host is set up.")
	default:
		s.say("Nothing changed.")
	}
	return nil
}

func (s *setup) join(ctx context.Context) error {
	if err := s.findManagers(ctx); err != nil { // The addresses may have changed during a wait.
		return err
	}
	return s.connect(func(conn *grpc.ClientConn) error {
		reply, err := api.NewLocalClient(conn).Join(ctx, &s.request)
		if err != nil {
			return api.FromError(err)
		}
		// A bare token does not show its role.
		if got := reply.GetRole().Word(); got != s.nodeRole() {
			return otherRole("the token was for a "+got+", so this host has joined as a "+got, got, reply.GetNodeId())
		}
		s.joined = reply.GetZone()
		s.did("Joined the cluster as a %s: node %s in zone %s.", s.role, plain(reply.GetNodeId()), plain(reply.GetZone()))
		for _, text := range reply.GetWarnings() {
			s.warn(text)
		}
		s.awaitSeal(ctx)
		return nil
	})
}

// reportMember says how a host that had already joined is doing.
func (s *setup) reportMember(ctx context.Context) error {
	s.say("This host is already node %s of cluster %s.", plain(s.member.NodeID), plain(s.member.ClusterID))
	switch state := s.daemon.GetState(); {
	case state == daemon.StateLocked && s.role == ca.RoleWorker:
		s.warn("this worker is locked, because its TPM has not opened its keys: see `wardenctl status`")
	case state == daemon.StateLocked:
		s.warn("this manager is locked. Unless it unlocks itself, run: wardenctl swarm unlock")
	case state != daemon.StateRunning:
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "the daemon's state is %q", state), "see why with `wardenctl status`")
	case s.daemon.GetNeedsApproval() || len(s.daemon.GetTroubles()) > 0:
		s.warn("this node reports a problem: see `wardenctl status`")
	}
	if s.role == ca.RoleManager && !isRootless(s.dir) {
		s.warn("this manager runs as root. `warden convert` changes that, and restarts the daemon. " +
			"If it should run tasks, use `warden setup server`. It takes the tasks of its own zone after " +
			"`wardenctl node update --availability active " + plain(s.member.NodeID) + "`. A task that escapes there gets every key")
	}
	s.compareMember(ctx)
	return nil
}
