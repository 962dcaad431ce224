package cli

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/remote"
)

// maintainMax bounds the time that the renewal of a key adds to a command.
const maintainMax = 10 * time.Second

// ChosenContext returns the name or path of the context to use. As in Docker, the first of these
// counts: --context, --host, WARDEN_HOST, WARDEN_CONTEXT, the current context. A host selects
// remote.Default.
func (c *Run) ChosenContext() (string, error) {
	switch variable := strings.TrimSpace(os.Getenv("WARDEN_CONTEXT")); {
	case c.Context != "" && c.Host != "":
		return "", warden.Errorf(warden.CodeUsage, "reading flags", "use either --context or --host, not both")
	case c.Context != "":
		return notContent("--context", c.Context)
	case c.Host != "" || os.Getenv("WARDEN_HOST") != "":
		return remote.Default, nil
	case variable != "":
		return notContent("WARDEN_CONTEXT", variable)
	}
	current, err := remote.UserFolder().Current()
	if err == nil {
		c.warnOfEmptyTarget(current)
	}
	return current, err
}

// referenceMax is longer than a path in common use, and shorter than an exported context.
const referenceMax = 1024

// notContent returns the reference, unless it looks like the content of an exported file, which may
// be in base64. Messages repeat a reference, and would then show the key.
func notContent(source, reference string) (string, error) {
	if len(reference) > referenceMax || strings.Contains(reference, `"Key"`) {
		return "", warden.Hint(warden.Errorf(warden.CodeUsage, "reading "+source, "the value is neither the name of a context nor a path"),
			"if the value is the content of an exported context, write it to a file, and give the path of that file")
	}
	return reference, nil
}

// useContext makes d call the managers of a context.
func (d *Daemon) useContext(reference string) (err error) {
	d.Context, d.To = reference, endpoint{Name: "the managers of context " + reference}
	if d.Remote == nil {
		if d.Remote, err = remote.UserFolder().Open(reference, flowControl...); err != nil {
			return err
		}
	}
	d.Remote.Require(func(me *api.WhoAmIReply) error { return d.checkRelease(managerVersion(me)) })
	d.Conn, d.Control, d.Local = d.Remote, api.NewControlClient(overContext{d}), api.NewLocalClient(noHost{d})
	return nil
}

// overContext gives the calls of a context the checks and request IDs that calls at a socket have.
type overContext struct{ d *Daemon }

// Invoke implements grpc.ClientConnInterface.
func (o overContext) Invoke(ctx context.Context, method string, request, reply any, opts ...grpc.CallOption) error {
	return o.d.unary(ctx, method, request, reply, nil,
		func(ctx context.Context, method string, request, reply any, _ *grpc.ClientConn, opts ...grpc.CallOption) error {
			return o.d.Remote.Invoke(ctx, method, request, reply, opts...)
		}, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (o overContext) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := o.d.Remote.NewStream(ctx, desc, method, opts...)
	return checkedStream{s}, err
}

// noHost stands in for the service Local, which managers do not serve to operators. It answers Info
// with what the manager has said about itself, and refuses all other calls.
type noHost struct{ d *Daemon }

// Invoke implements grpc.ClientConnInterface.
func (n noHost) Invoke(ctx context.Context, method string, _, reply any, _ ...grpc.CallOption) error {
	if method != api.Local_Info_FullMethodName {
		return needsHost("this command", n.d.Context)
	}
	me, err := n.d.Remote.Connect(ctx)
	if err != nil {
		return err
	}
	proto.Merge(reply.(proto.Message), &api.InfoReply{
		State: "running", Role: api.Role_ROLE_MANAGER, ClusterId: me.GetClusterId(), NodeId: me.GetNodeId(), Hostname: me.GetHostname(),
		Address: n.d.Remote.Address(), Version: me.GetVersion(), Executor: me.GetExecutor(),
		ApplyVersion: managerVersion(me),
	})
	return nil
}

// NewStream implements grpc.ClientConnInterface.
func (n noHost) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, needsHost("this command", n.d.Context)
}

// hostCommands need the socket of one host.
var hostCommands = []string{"swarm guard", "swarm init", "swarm join", "swarm leave", "swarm reconnect", "swarm reset-time", "swarm unlock"}

// KeepToHosts makes hostCommands refuse a context, before they ask for a key or write a file.
func (c *Run) KeepToHosts(root *cobra.Command) {
	for _, path := range hostCommands {
		cmd, _, _ := root.Find(strings.Fields(path))
		if cmd == root { // The tree has only another noun.
			continue
		}
		own := cmd.PreRunE
		cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
			c.forHost = true
			switch reference, err := c.ChosenContext(); {
			case err != nil:
				return err
			case reference != remote.Default:
				return needsHost("`"+path+"`", reference)
			case own != nil:
				return own(cmd, args)
			}
			return nil
		}
	}
}

func needsHost(what, reference string) error {
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "%s needs the socket of one host, but context %s leads to any manager",
		what, reference),
		"add `--host ssh://HOST`, or `--context default` for this machine")
}

// NoOwnNode refuses a command that would use "this node" in a context.
func (d *Daemon) NoOwnNode() error {
	return warden.Hint(warden.Errorf(warden.CodeUsage, "", "in context %s, this change would go to whichever manager answers", d.Context),
		"name a node as --help shows; `wardenctl node ls` lists the nodes")
}

// maintain renews the context's key if a renewal is due. The result is a warning.
func (d *Daemon) maintain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, maintainMax)
	defer cancel()
	return d.Remote.Maintain(ctx)
}

// maintaining returns an action that runs f and also calls maintain. For a short f, maintain runs
// afterwards, unless f has reached no manager. For an endless f, maintain runs concurrently, at the
// start and then every hour.
func (c *Run) maintaining(f action, endless bool) action {
	return func(ctx context.Context, d *Daemon, args []string) error {
		var warning error
		defer func() {
			if warning != nil {
				c.Warn("%v", warning)
			}
		}()
		if !endless {
			err := f(ctx, d, args)
			if d.Remote.Address() != "" && ctx.Err() == nil && !Lost(err) {
				warning = d.maintain(ctx)
			}
			return err
		}
		// Connect first, so that a refused key is presented only once.
		if _, err := d.Remote.Connect(ctx); err != nil {
			return err
		}
		running, stop := context.WithCancel(ctx)
		ended := make(chan struct{})
		go func() { // ends with f and the maintenance that is under way
			defer close(ended)
			for again := true; again; again = warden.Sleep(running, time.Hour) {
				// A sign of theft cannot wait for the end of the command.
				if warning = d.maintain(ctx); warden.CodeOf(warning) == warden.CodeWrongKey {
					c.Warn("%v", warning)
					warning = nil
				}
			}
		}()
		defer func() { stop(); <-ended }()
		return f(ctx, d, args)
	}
}

// explainCut explains a connection to a manager that has broken during a call.
func (d *Daemon) explainCut(err error) error {
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, "using context "+d.Context, "the connection to the manager at %s has ended: %w",
		d.Remote.Address(), api.FromError(err)),
		d.repeat("a repeated command uses any manager that answers"))
}

// connectFirst connects a context before a change is sent. If no manager answers, the user then
// knows that nothing has changed.
func (d *Daemon) connectFirst(ctx context.Context) error {
	if d.Remote == nil {
		return nil
	}
	_, err := d.Remote.Connect(ctx)
	return err
}

// unknownOutcome adds the hint about --request-id if a change was sent, its answer was lost, and no
// other manager could be reached.
func (d *Daemon) unknownOutcome(err error) error {
	if _, noManager := errors.AsType[*warden.Error](err); noManager && Lost(err) {
		return warden.Hint(err, d.repeat(warden.HintOf(err)))
	}
	return err
}
