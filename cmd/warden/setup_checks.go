package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/cmd/warden/internal/convert"
	"warden/cmd/warden/internal/hostsetup"
	"warden/daemon"
	"warden/discovery"
	"warden/guard"
	"warden/internal/keys/tpm"
	"warden/internal/pasted"
	"warden/internal/prompt"
	"warden/internal/state/hostname"
	"warden/internal/textfile"
)

func (s *setup) readArguments(args []string) (err error) {
	usage := func(why string) error {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "%s", why), "see `warden setup --help`")
	}
	given := s.cmd.Flags().Changed
	guarded := given("guard") || given("guard-key")
	switch all := strings.Join(append([]string{s.tokenFile, s.request.Advertise, s.hostname, s.guard.pin, s.guard.keyFile}, args...), " "); {
	case pasted.Redact(all) != all || guard.QuotesKey(s.guard.keyFile):
		return usage("other users can read arguments, so give the token on standard input, and a key in a file")
	case len(args) == 0 || !slices.Contains(s.cmd.ValidArgs, args[0]):
		return usage("name the host's role: manager, worker, or server for a manager that also runs tasks")
	case s.first && args[0] == ca.RoleWorker:
		return usage("the first host must be a manager or a server")
	case s.first && (len(args) > 1 || given("token-file")):
		return usage("the first host joins nothing, so it takes neither a token nor a manager's address. " +
			"--advertise-addr names its own address")
	case s.wait < 0:
		return usage("--wait is negative")
	case given("hostname") && hostname.Check(s.hostname) != nil:
		return usage("reading --hostname: " + hostname.Check(s.hostname).Error())
	case given("seal") && strings.TrimSpace(s.seal) == "":
		return usage("--seal needs tpm or off")
	case s.tokenFile == "":
		return usage("--token-file is empty")
	case guarded && (s.guard.pin == "" || s.guard.keyFile == "" || s.guard.keyFile == "-"):
		return usage("a guarded host needs both --guard PIN and --guard-key FILE")
	case guarded && args[0] != ca.RoleWorker:
		return usage("only a worker can join a guarded zone")
	}
	s.role, s.request.Addresses = args[0], args[1:]
	s.seal, err = parseSeal(s.seal)
	return err
}

// readHost finds out whether the host is a member, even if its daemon is stopped or locked.
func (s *setup) readHost(ctx context.Context) error {
	_ = s.askDaemon(ctx, false) // A later step starts a daemon that does not answer.
	if err := s.checkDaemon(); err != nil {
		return err
	}
	// autolock.ReadKeyFile would refuse the file of a manager without root.
	text, err := textfile.Read(ctx, filepath.Join(s.dir, "identity/node.key"), warden.KeyFileMax)
	defer clear(text)
	if warden.CodeOf(err) == warden.CodeNotFound {
		return nil
	} else if err == nil {
		s.member, err = autolock.ParseKeyFile(text)
	}
	return err
}

func (s *setup) checkDaemon() error {
	switch d := s.daemon; {
	case d.InfoReply != nil && !s.isStateDir(d.StateDir):
		return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the daemon uses %q instead of %s", d.StateDir, s.dir),
			"set WARDEN_STATE_DIR in "+convert.SettingsFile+", and restart the daemon")
	case d.GetState() == daemon.StateEvicted:
		// A script that runs every night must not undo a removal.
		return warden.Hint(warden.Errorf(warden.CodeEvicted, "", "this node was removed from its cluster"),
			"if the host is trustworthy and should join anew, run `systemctl restart warden`, and repeat the command with a new token")
	}
	return nil
}

func (s *setup) readTicket(ctx context.Context) (err error) {
	var text []byte
	switch terminal := prompt.On(s.cmd.InOrStdin(), s.cmd.ErrOrStderr()); {
	case s.first:
	case s.tokenFile != "-":
		if text, err = readBoxesOr(ctx, s.tokenFile, pasted.Max); s.member != nil && warden.CodeOf(err) == warden.CodeNotFound {
			return nil
		}
	case terminal == nil:
		text, err = s.readPipe(ctx)
	case s.member == nil:
		text, err = terminal.AskLines(ctx, "join token", pasted.Max)
	}
	defer clear(text)
	if err != nil {
		return err
	}
	content, err := s.unbox(ctx, "join token", text)
	defer clear(content)
	if err == nil {
		s.ticket, err = hostsetup.ParseTicket(content)
	}
	return err
}

// readGuard returns the pin and the zone keys of the command line. The caller clears the keys.
func (s *setup) readGuard(ctx context.Context) (*api.GuardSettings, error) {
	pin, _ := guard.ParsePin(s.guard.pin) // checkMember has parsed it.
	settings := &api.GuardSettings{Pin: pin.Bytes()}
	text, err := readBoxesOr(ctx, s.guard.keyFile, guard.KeyFileMax)
	if err == nil {
		settings.Keys, err = s.unbox(ctx, "zone key", text)
	}
	if err == nil {
		_, err = guard.ParseKeys(settings.Keys)
	}
	if err != nil || tpm.Find(text) != nil {
		return settings, warden.Wrap("reading --guard-key", err)
	}
	path, _ := filepath.Abs(s.guard.keyFile)
	// Such a link as /dev/stdin means another file to the daemon.
	path, _ = filepath.EvalSymlinks(path)
	settings.KeyFile = strings.ToValidUTF8(path, "?")
	if cmp.Or(s.seal, sealIn(s.inForce())) == daemon.SealTPM {
		s.warn(s.guard.keyFile + " has the zone key in clear, and stays on this host. " +
			"Once the host has joined, check that an owner of the zone has a copy, and delete the file. " +
			"A file from `wardenctl seal` keeps the key off the disk")
	}
	return settings, nil
}

// readPipe reads standard input. Under ssh without -t, that is a pipe in which nothing may arrive.
func (s *setup) readPipe(ctx context.Context) ([]byte, error) {
	var text []byte
	done := make(chan error, 1)
	go func() { // ends with the input, or with the process
		var err error
		text, err = io.ReadAll(io.LimitReader(s.cmd.InOrStdin(), tpm.FileMax))
		done <- err
	}()
	for slow := time.After(5 * time.Second); ; {
		select {
		case err := <-done:
			return text, err
		case <-slow:
			s.warn("still waiting for the join token on standard input. To type it unseen, use `ssh -t`. To give none, use `ssh -n`")
		case <-ctx.Done():
			return nil, warden.Errorf(warden.CodeUnavailable, "reading the join token", "interrupted")
		}
	}
}

// checkMember refuses a host whose cluster, role or guard differs from the command line.
func (s *setup) checkMember(ctx context.Context) error {
	owner, _ := foreignOwner(s.dir)
	switch m := s.member; {
	case owner == convert.Nobody && !s.convertsHost():
		return checkOwner(s.dir)
	case m != nil && s.ticket != nil && !s.knowsRoot(ctx, s.ticket.Token.RootHash):
		return warden.Hint(warden.Errorf(warden.CodeInitialized, "", "this host belongs to cluster %s, "+
			"but the token is from another cluster, or from before a rotation of the root CA", plain(m.ClusterID)),
			"to stay, repeat the command without a token. "+
				"To change clusters, first run `wardenctl swarm leave`, which stops this node's tasks and deletes its keys")
	case m != nil && m.Role != s.nodeRole():
		return otherRole("this host has already joined as a "+plain(m.Role), m.Role, m.NodeID)
	case m != nil && s.guard.pin != "" && !m.Guarded:
		return warden.Hint(warden.Errorf(warden.CodeInitialized, "", "this host has joined without a guard, so it cannot become guarded"),
			"use a fresh host for a guarded zone")
	case s.role != ca.RoleManager && isRootless(s.dir):
		return warden.Hint(warden.Errorf(warden.CodeConflict, "", "this host runs without root, but a %s needs root for its tasks", s.role),
			"first run `warden convert --to-root`, which restarts the daemon")
	case s.guard.pin != "":
		_, err := guard.ParsePin(s.guard.pin)
		return warden.Wrap("reading --guard", err)
	}
	return nil
}

// checkHostname refuses a join if the admin's WARDEN_HOSTNAME differs from --hostname. The node
// would otherwise join under the variable's name.
func (s *setup) checkHostname(context.Context) error {
	have := s.inForce()
	if s.member != nil || s.hostname == "" || !have.Has(hostsetup.Hostname) || have[hostsetup.Hostname] == s.hostname {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the daemon's settings name this host %q, not %q",
		have[hostsetup.Hostname], s.hostname), setVariable(hostsetup.Hostname, s.hostname)+". Then repeat this command")
}

// readManagers returns the node's list of managers, or an empty one. It reads the file, which is
// not encrypted, because a locked daemon does not report the list.
func (s *setup) readManagers(ctx context.Context) *api.ManagerList {
	list := new(api.ManagerList)
	text, _ := textfile.Read(ctx, filepath.Join(s.dir, "identity/managers.json"), warden.MessageMax)
	_ = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, list)
	return list
}

// knowsRoot reports whether the member knows the root certificate that a token names.
func (s *setup) knowsRoot(ctx context.Context, hash [32]byte) bool {
	list := s.readManagers(ctx) // Without the list, only the node's own root counts.
	known := append([][]byte{list.RootCert}, s.member.Chain...)
	for _, old := range list.OldRoots {
		known = append(known, old.GetCert())
	}
	return slices.ContainsFunc(known, func(der []byte) bool { return sha256.Sum256(der) == hash })
}

// roleCommand returns the command that gives a node the other role.
func roleCommand(role, nodeID string) string {
	if role == ca.RoleManager {
		return "wardenctl node demote " + plain(nodeID)
	}
	return "wardenctl node promote " + plain(nodeID)
}

func otherRole(why, role, nodeID string) error {
	return warden.Hint(warden.Errorf(warden.CodeWrongRole, "", "%s", why),
		"to change its role, run `"+roleCommand(role, nodeID)+"` on a manager, and repeat this command")
}

// plain makes an ID or a name that a manager has chosen safe for terminals and shells.
func plain(name string) string { return regexp.MustCompile(`[^\w.-]`).ReplaceAllString(name, "_") }

// prepareJoin completes the request, and refuses a join that is known to go wrong.
func (s *setup) prepareJoin(ctx context.Context) (err error) {
	token := s.nodeRole()
	// Without a zone, the host would join the zone default, and might get no tasks.
	if s.role != ca.RoleManager {
		token = "--zone ZONE " + token
	}
	mint := "on a manager, run: wardenctl swarm join-token --uses 1 " + token + " | ssh HOST warden setup " + s.role
	switch t := s.ticket; {
	case s.first || s.member != nil:
		return nil
	case t == nil:
		if s.role != ca.RoleWorker {
			mint = "for the first host of a new cluster, add --first. Otherwise, " + mint
		}
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the input has no join token"), mint)
	case t.Role != "" && t.Role != s.nodeRole():
		return warden.Hint(warden.Errorf(warden.CodeWrongRole, "", "the token is for a %s, but a %s needs a %s's token",
			t.Role, s.role, s.nodeRole()), mint)
	case t.Guarded && s.guard.pin == "":
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the token is for a guarded zone"),
			"add --guard PIN --guard-key FILE. Take the pin from a signer, and never log in to this host from a manager")
	case len(s.request.Addresses) > 0:
	case len(t.Addresses) == 0:
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "the token came without the address of a manager"),
			"name a manager: warden setup "+s.role+" ADDR")
	default:
		s.request.Addresses = t.Addresses
	}
	if s.sources, err = discovery.ParseAll(s.request.Addresses, os.Getenv); err != nil {
		return err
	}
	if err := s.patiently(ctx, func() error { return s.findManagers(ctx) }); err != nil {
		return err
	}
	_ = s.ticket.Token.Text().Use(func(text []byte) error { s.request.Token = string(text); return nil })
	if s.role == roleServer {
		s.request.Availability = api.Availability_AVAILABILITY_ACTIVE
	}
	if s.guard.pin != "" {
		s.request.Guard, err = s.readGuard(ctx)
	}
	return err
}
