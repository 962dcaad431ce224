package volumes

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard"
	"warden/guard/signer"
	"warden/internal/shellword"
)

// A signed restore or move must begin within this time. Until then, a manager can delay it.
const (
	signedFor   = time.Hour
	proposedFor = 24 * time.Hour
)

// transfer is one run of backup, restore, revert or move.
type transfer struct {
	c       *cli.Run
	request *api.VolumeTransferRequest
	quiet   bool
	scope   []string // the given flags that choose the cluster and the guard folder, for hints

	d        *cli.Daemon
	cancel   context.CancelCauseFunc
	progress *ui.ByteProgress
	sending  sync.WaitGroup
	zone     *signer.Zone               // nil unless the zone is guarded
	lines    map[string]*api.VolumeLine // what the signers have allowed, by volume
	// in a guarded zone, the volumes that the new host has stored
	moved  []string
	warned map[string]bool

	// the volume, and a reference to its node; set by look
	place *api.VolumePlace
	node  string
	// decisive is true from the moment at which the node may swap the data until its receipt.
	decisive atomic.Bool
	// outcome says which data the volume has if the command breaks off.
	outcome func(context.Context) (text, hint string)
}

func newTransfer(c *cli.Run) *transfer {
	return &transfer{c: c, request: &api.VolumeTransferRequest{}, lines: map[string]*api.VolumeLine{}, warned: map[string]bool{}}
}

func (t *transfer) addFlags(cmd *cobra.Command, nodeHelp string) {
	cmd.Flags().StringVar(&t.request.Node, "node", "", nodeHelp)
	cmd.Flags().BoolVarP(&t.quiet, "quiet", "q", false, "print no progress")
	cmd.Flags().BoolVar(&t.c.Unguarded, "unguarded", false,
		"confirm that the volume is not in a guarded zone (needed only if you use a guard folder)")
	t.c.SignFlags(cmd)
}

// run returns the RunE of a command. --timeout bounds each wait for the manager.
func (t *transfer) run(work func(context.Context, []string) error) func(*cobra.Command, []string) error {
	run := t.c.Reading(func(ctx context.Context, d *cli.Daemon, args []string) (err error) {
		t.d, t.progress = d, ui.NewByteProgress(t.c.Stderr, "Copied", t.quiet)
		t.outcome = func(context.Context) (text, hint string) { return "the volume's data is unchanged", "" }
		return t.interruptibly(ctx, func(ctx context.Context) error {
			if t.zone, err = t.guardedZone(ctx); err != nil {
				return err
			}
			return work(ctx, args)
		})
	})
	return func(cmd *cobra.Command, args []string) error {
		for _, name := range []string{"context", "host", "guard-dir", "unguarded"} {
			if cmd.Flags().Changed(name) {
				t.scope = append(t.scope, flagWord(cmd.Flag(name)))
			}
		}
		return run(cmd, args)
	}
}

// flagWord returns a flag with its value, for a shell.
func flagWord(f *pflag.Flag) string {
	if f.NoOptDefVal != "" && f.Value.String() == f.NoOptDefVal {
		return "--" + f.Name
	}
	return "--" + f.Name + "=" + shellword.Quote(f.Value.String())
}

func (t *transfer) say(format string, args ...any) {
	if !t.quiet {
		fmt.Fprintln(t.c.Stderr, ui.Clean(fmt.Sprintf(format, args...)))
	}
}

// outputs is the stream of a manager's messages.
type outputs interface {
	Recv() (*api.TransferOutput, error)
}

// follow passes the manager's messages to take until the call ends, and prints the warnings.
// finished may be nil. Once it returns true, a broken call causes only a warning.
func (t *transfer) follow(stream outputs, take func(*api.TransferOutput) error, finished func() bool) error {
	defer t.progress.End()
	for {
		out, err := t.next(stream.Recv)
		switch {
		case err == io.EOF && (finished == nil || finished()):
			return nil
		case err != nil && finished != nil && finished():
			t.c.Warn("the node has done its part, but the call then ended early: %v; check with `wardenctl status` that the tasks run again",
				api.FromError(err))
			return nil
		case err != nil:
			return api.Unfinished(err)
		case out.Note != "":
			t.progress.End()
			t.say("%s", out.Note)
		case out.Warning == "":
			if err := take(out); err != nil {
				return err
			}
			if out.Receipt.GetStep() == api.VolumeReceipt_STORED {
				t.decisive.Store(false)
			}
		case !t.warned[out.Warning]:
			t.progress.End()
			t.warned[out.Warning] = true
			t.c.Warn("%s", out.Warning)
		}
	}
}

func (t *transfer) next(recv func() (*api.TransferOutput, error)) (*api.TransferOutput, error) {
	if t.d.Patience > 0 {
		defer time.AfterFunc(t.d.Patience, func() { t.cancel(t.d.Silence(t.d.Patience)) }).Stop()
	}
	return recv()
}

// guardedZone returns the zone of the request's node from the guard folder. It returns nil without
// a folder, or with --unguarded. A manager could lie about both the node and the zone. A user with
// a folder must therefore name the node, or confirm that the zone is not guarded.
func (t *transfer) guardedZone(ctx context.Context) (*signer.Zone, error) {
	folder, err := t.c.Guarded()
	if folder == nil || t.c.Unguarded {
		return nil, err
	}
	const confirm = "if the volume is not in a guarded zone, and managers may read its data, add --unguarded"
	if t.request.Node == "" {
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "",
			"in a guarded zone, the command needs the host name of the volume's node"),
			"add --node HOST; "+confirm)
	}
	node, _, err := t.d.Node(ctx, t.request.Node, false)
	if err != nil {
		return nil, err
	}
	zone := folder.Zone(node.Zone)
	if zone == nil {
		return nil, warden.Hint(warden.Errorf(warden.CodeDenied, "", "the guard folder has no zone %s", warden.Clip(node.Zone)), confirm)
	}
	t.request.Nonce = make([]byte, guard.NonceBytes)
	rand.Read(t.request.Nonce)
	return zone, signing.Pull(ctx, t.c, t.d, zone)
}

// checkHosts refuses to sign a line that the zone's nodes would not obey, or not understand. A node
// that does not understand an entry starts no new tasks. Unless signs is set, it checks only the
// host names.
func (t *transfer) checkHosts(ctx context.Context, signs bool) error {
	unknown := map[string]bool{t.request.Node: true, t.request.To: t.request.To != ""}
	for n, err := range t.d.NodesOf(ctx, t.zone.Name()) {
		if err != nil {
			return err
		}
		if signs && n.NeedsUpgrade() {
			return warden.Hint(warden.Errorf(warden.CodeUnsupported, "",
				"node %s may be too old to understand a signed line about a volume", n.Hostname),
				"upgrade all nodes of zone "+t.zone.Name())
		}
		delete(unknown, n.GetDescription().GetHostname())
	}
	for name, is := range unknown {
		if is {
			return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "zone %s has no host named %q", t.zone.Name(), warden.Clip(name)),
				"in a guarded zone, give the node's exact host name")
		}
	}
	return nil
}

// sign has the lines signed if the zone is guarded, and reports whether the command goes on.
func (t *transfer) sign(ctx context.Context, lines ...*api.VolumeLine) (goOn bool, err error) {
	if t.zone == nil {
		return !signing.Proposes(t.c), signing.RefusePropose(t.c)
	}
	charter, until := t.zone.Charter(), time.Now().Add(signedFor)
	if signing.Proposes(t.c) {
		until = time.Now().Add(proposedFor)
	}
	draft := charter.Draft()
	for _, line := range lines {
		listed := charter.Volume(line.Volume, line.To)
		line.ExpiresNs = listed.GetExpiresNs()
		// A node obeys a restore or a move only once. A line that the charter lists is therefore
		// reused only if it was proposed. A late expiry or a threshold above 1 shows that.
		left := time.Until(time.Unix(0, line.ExpiresNs))
		proposed := !signing.Proposes(t.c) && (left > signedFor || left > 0 && charter.Rules().Deployers.Threshold > 1)
		if t.lines[line.Volume] = line; proto.Equal(line, listed) && (line.To == "" || proposed) {
			continue
		}
		if line.To != "" {
			line.ExpiresNs = until.UnixNano()
		}
		draft.AddVolume(line)
	}
	if !draft.Empty() {
		if err := t.checkHosts(ctx, true); err != nil {
			return false, err
		}
	}
	if goOn, err = signing.Sign(ctx, t.c, t.d, t.zone, draft); err == nil && !goOn && !draft.Empty() {
		t.c.Note("when enough signers have signed, repeat this command without --propose")
	}
	return goOn, err
}

// receipt returns the receipt of the step in a message. In a guarded zone, the host must have
// signed it.
func (t *transfer) receipt(out *api.TransferOutput, volume, host string, step api.VolumeReceipt_Step) (*api.VolumeReceipt, error) {
	if out.Receipt.GetStep() != step || t.zone != nil && t.lines[volume] == nil {
		return nil, warden.Errorf(warden.CodeInvalid, "", "the manager's answer belongs to another request")
	}
	if t.zone == nil {
		return out.Receipt, nil
	}
	r, err := t.zone.Charter().Receipt(out.Statement, t.request.Nonce, host, t.lines[volume], step)
	return r, warden.Wrap("checking the receipt of host "+host, err)
}
