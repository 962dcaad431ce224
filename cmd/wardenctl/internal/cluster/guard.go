package cluster

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/guard"
	"warden/internal/keys/tpm"
)

func guardCommand(c *cli.Run) *cobra.Command {
	var keyFile, format string
	cmd := &cobra.Command{
		Use:   "guard [PIN] [--key FILE]",
		Short: "Show or change the pin and the zone keys of this guarded host",
		Long: `Show the zone, the pin, the newest entry and the zone keys of this guarded host.

With PIN, the node accepts only a chain that contains this pin. If its own chain lacks the pin, the node starts no task until a manager has sent
such a chain. Take the pin from a signer, never from a manager.

--key replaces the node's zone keys by those in FILE, which may be the output of "wardenctl seal". Neither change needs a restart.`,
		Example: `  wardenctl swarm guard
  wardenctl --host ssh://w1.example swarm guard "$(wardenctl zone charter -q pci)"
  wardenctl --host ssh://w1.example swarm guard --key pci.key`,
		Args: opt.Takes(0, 1),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			return swarmGuard(ctx, c, d, args, keyFile, format)
		}),
	}
	opt.Var(cmd.Flags(), &keyFile, "key", "FILE", "file with the zone keys, \"-\" for standard input", func(path string) (string, error) {
		if path == "" {
			return "", warden.Errorf(warden.CodeUsage, "", "the name of the file is empty")
		}
		return path, nil
	})
	ui.FormatFlag(cmd, &format)
	return cmd
}

func swarmGuard(ctx context.Context, c *cli.Run, d *cli.Daemon, args []string, keyFile, format string) error {
	if keyFile != "" {
		c.WillSendKey(d, "the zone key")
	}
	info, err := d.Info(ctx)
	if err != nil {
		return err
	}
	g, request := info.GetGuard(), &api.GuardSettings{}
	if g == nil { // No zone key goes to such a host, which may be a manager.
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "this host is not guarded"), onlyFreshHosts)
	}
	if len(args) > 0 {
		pin, err := guard.ParsePin(args[0])
		if err != nil {
			return err
		}
		request.Pin = pin.Bytes()
	}
	if keyFile != "" {
		if request.Keys, err = readKeysForHost(c, keyFile); err != nil {
			return err
		}
		defer clear(request.Keys)
		if err := checkHostZone(g, request.Keys); err != nil {
			return err
		}
		request.KeyFile = clearKeyFile(d, keyFile, request.Keys)
	}
	if request.Pin != nil || request.Keys != nil {
		if g, err = d.Local.SetGuard(ctx, request); err != nil {
			return err
		}
	}
	if format != "" {
		return ui.WriteObjects(c.Stdout, []dockerview.Object{{{"Zone", g.GetZone()}, {"Pin", hex.EncodeToString(g.GetPin())},
			{"Entry", hostEntryText(g)}, {"ZoneKeys", dockerview.List(g.GetKeyIds())}, {"CharterKey", g.GetCharterKeyId()},
			{"Trouble", g.GetReport().GetTrouble()}, {"LastRefusal", hostRefusalText(g, time.Now())}}}, format)
	}
	tw := tabwriter.NewWriter(c.Stdout, 0, 1, 2, ' ', 0)
	for _, line := range [][2]string{
		{"Zone", g.GetZone()},
		{"Pin", hex.EncodeToString(g.GetPin())},
		{"Entry", hostEntryText(g)},
		{"Zone keys", strings.Join(g.GetKeyIds(), ", ")},
		{"Charter's key", g.GetCharterKeyId()},
		{"Starts no task", g.GetReport().GetTrouble()},
		{"Last refusal", hostRefusalText(g, time.Now())},
	} {
		if line[1] != "" {
			fmt.Fprintf(tw, "%s:\t%s\n", line[0], ui.Clean(line[1]))
		}
	}
	return ui.WriteFailed(tw.Flush())
}

const onlyFreshHosts = "only a fresh host can become guarded, with `wardenctl swarm join --guard PIN --guard-key FILE`"

// readKeysForHost returns the keys of a zone key file in the form that a daemon takes, or a text
// with boxes. The caller clears the result.
func readKeysForHost(c *cli.Run, path string) ([]byte, error) {
	const op = "reading the zone key"
	if guard.QuotesKey(path) {
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, op, "the value is a key, not the name of a file"),
			"name the file, or \"-\" for standard input")
	}
	data, err := readBoxesOr(c, op, path, guard.KeyFileMax)
	if err != nil {
		return nil, err
	}
	// A clear key beside the boxes would be sent without a check of the host's zone.
	if tpm.Find(data) != nil && !guard.QuotesKey(string(data)) {
		return data, nil
	}
	defer clear(data)
	keys, err := guard.ParseKeys(data)
	if err != nil {
		return nil, warden.Wrap(op+" from "+path, err)
	}
	return keys.Encode(), nil
}

// clearKeyFile returns the real path of a file that has the keys in clear on the daemon's host, or
// "". The daemon reports that file for as long as it exists.
func clearKeyFile(d *cli.Daemon, path string, keys []byte) string {
	if !d.To.OnThisHost || path == "-" || tpm.Find(keys) != nil {
		return ""
	}
	path, _ = filepath.Abs(path)
	// Such a link as /dev/stdin means another file to the daemon.
	path, _ = filepath.EvalSymlinks(path)
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || !utf8.ValidString(path) {
		return ""
	}
	return path
}

// joinGuardFlags holds the flags with which `swarm join` makes a host guarded.
type joinGuardFlags struct{ pin, keyFile string }

func (f *joinGuardFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.pin, "guard", "", "join a guarded zone whose chain contains this `PIN`; take the newest pin from a signer")
	cmd.Flags().StringVar(&f.keyFile, "guard-key", "", "`FILE` with the zone key for --guard, \"-\" for standard input")
}

// read returns the pin and the zone keys, or nil if neither flag is given. An empty value is an
// error, because a script whose variables are unset would otherwise join unguarded.
func (f joinGuardFlags) read(c *cli.Run, cmd *cobra.Command, tokenFile string) (*api.GuardSettings, error) {
	switch {
	case !cmd.Flags().Changed("guard") && !cmd.Flags().Changed("guard-key"):
		return nil, nil
	case f.pin == "" || f.keyFile == "":
		return nil, opt.Usage(cmd, "a guarded host needs both --guard PIN and --guard-key FILE")
	case f.keyFile == "-" && tokenFile == "-":
		return nil, opt.Usage(cmd, "only one of --token-file and --guard-key can read standard input")
	}
	pin, err := guard.ParsePin(f.pin)
	if err != nil {
		return nil, warden.Wrap("reading --guard", err)
	}
	keys, err := readKeysForHost(c, f.keyFile)
	return &api.GuardSettings{Pin: pin.Bytes(), Keys: keys}, err
}

// mayGetGuard returns an error if the settings must not be sent to the daemon. Managers could
// read the key on an unguarded member.
func mayGetGuard(ctx context.Context, d *cli.Daemon, settings *api.GuardSettings) error {
	if settings == nil {
		return nil
	}
	info, err := d.Info(ctx)
	if err != nil {
		return err
	}
	switch {
	case info.GetNodeId() != "" && info.GetGuard() == nil:
		return warden.Hint(warden.Errorf(warden.CodeInitialized, "joining",
			"this node belongs to a cluster already, and a member cannot become guarded"), onlyFreshHosts)
	case info.GetNodeId() != "":
		return checkHostZone(info.Guard, settings.Keys)
	}
	return nil
}

// checkHostZone keeps the keys of one zone from a host of another zone. The host would refuse them,
// but only after it has seen them. Only the host can look into a box. Pure.
func checkHostZone(host *api.HostGuard, file []byte) error {
	if tpm.Find(file) != nil {
		return nil
	}
	keys, err := guard.ParseKeys(file)
	if err != nil || keys.Zone() == host.GetZone() {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeDenied, "", "this host is guarded for zone %s, but the key file is for zone %s",
		warden.Clip(host.GetZone()), keys.Zone()), "the key was not sent: check the host's address and the name of the file")
}

// reportGuard says with which pin a host has joined, if the join had settings.
func reportGuard(ctx context.Context, c *cli.Run, d *cli.Daemon, settings *api.GuardSettings) error {
	if settings == nil {
		return nil
	}
	info, err := d.Info(ctx)
	if err != nil {
		return err
	}
	pin := info.GetGuard().GetPin()
	if !bytes.Equal(pin, settings.Pin) {
		c.Warn("the host knows that pin already, and keeps its own pin and chain: `wardenctl swarm guard PIN` changes the pin")
	}
	return c.Printf("The node is guarded, with pin %x.\n", pin)
}

// hostEntryText names the newest entry that a guarded host acts on. Pure.
func hostEntryText(g *api.HostGuard) string {
	switch r := g.GetReport(); {
	case r == nil:
		return "none outside a cluster, or while the node is locked"
	case r.Length == 0:
		return "none yet"
	default:
		return fmt.Sprintf("%d (%x)", r.Length, r.Pin)
	}
}

// hostRefusalText says what a guarded node has last refused, or returns "". Pure.
func hostRefusalText(g *api.HostGuard, now time.Time) string {
	if r := g.GetReport(); r.GetRefusal() != "" {
		return r.Refusal + " (" + ui.Ago(r.RefusedNs, now) + ")"
	}
	return ""
}

// hostGuardView returns the guard for `status --format`, or nil if the host is not guarded.
func hostGuardView(g *api.HostGuard) any {
	if g == nil {
		return nil
	}
	return dockerview.Object{
		{"Zone", g.Zone},
		{"Pin", hex.EncodeToString(g.Pin)},
		{"Entry", g.Report.GetLength()},
		{"EntryPin", hex.EncodeToString(g.Report.GetPin())},
		{"KeyIDs", dockerview.List(g.KeyIds)},
		{"CharterKeyID", g.CharterKeyId},
		{"Refusal", g.Report.GetRefusal()},
		{"RefusedAt", dockerview.Stamp(g.Report.GetRefusedNs())},
	}
}
