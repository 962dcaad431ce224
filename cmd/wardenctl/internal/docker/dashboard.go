package docker

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dashboard"
	"warden/remote"
)

func DashboardCommand(c *cli.Run) *cobra.Command {
	var listen string
	var noOpen bool
	cmd := &cobra.Command{
		Use:   "dashboard",
		Short: "Show the cluster on a live, read-only page in your browser",
		Long: `Show the cluster on a live, read-only page in your browser: nodes and their tasks, services with their
usage and the end of their logs, stacks, volumes, what is unwell, certificates, tokens, secrets, what the theft of a node
would expose, which services reach which, and the newest audit records. The
page shows what your roles allow. It reads no secret, and reads a log only when you ask for it.

The command serves the page on a loopback port of this machine until it is interrupted. It prints an address that works once,
within ` + ui.Span(dashboard.AddressLife) + `. The tab that has used the
address can be reloaded. Press Enter for another address. At a terminal on a desktop, the command also opens your browser.`,
		Example: `  wardenctl dashboard
  wardenctl dashboard --context prod --no-open
  wardenctl dashboard --host ssh://m1.example --listen 8080`,
		Args: opt.Takes(0, 0),
		RunE: func(cmd *cobra.Command, args []string) error {
			l, err := dashboard.Listen(listen)
			if err != nil {
				return err
			}
			defer l.Close()
			return c.Streaming(func(ctx context.Context, d *cli.Daemon, _ []string) error {
				if err := checkDashboard(ctx, d, c.Timeout); err != nil {
					return err
				}
				// A closed terminal leaves no file behind.
				ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP)
				defer stop()
				server := dashboard.New(dashboardConfig(c, d))
				address := func() string { return server.Address(l.Addr()) }
				if err := c.Println(address()); err != nil {
					return err
				}
				fmt.Fprintf(c.Stderr, "The address above works once, within %s. Press Enter for another one. Ctrl-C ends the dashboard.\n",
					ui.Span(dashboard.AddressLife))
				if !noOpen && ui.TerminalOf(c.Stdout.W) != nil && ui.HasDesktop() {
					remove, err := ui.OpenInBrowser(address())
					if err != nil {
						c.Warn("opening the browser: %v", err)
					}
					defer remove()
				}
				// The goroutine ends with the input or the process.
				go onEnter(ctx, c.Stdin, func() { fmt.Fprintln(c.Stdout.W, address()) })
				return server.Serve(ctx, l)
			})(cmd, args)
		},
	}
	cmd.Flags().StringVar(&listen, "listen", "127.0.0.1:0", "loopback `ADDRESS` or port of the page; port 0 chooses a free one")
	cmd.Flags().BoolVar(&noOpen, "no-open", false, "do not open the browser")
	return cmd
}

// checkDashboard refuses a daemon that is unreachable or is no manager. A locked manager passes,
// because the page says so, and shows the cluster once the manager is unlocked.
func checkDashboard(ctx context.Context, d *cli.Daemon, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(timeout, 1<<62))
	defer cancel()
	_, err := d.Control.WhoAmI(ctx, &api.WhoAmIRequest{})
	if err = d.Explain(ctx, err); warden.CodeOf(err) == warden.CodeLocked {
		return nil
	}
	return err
}

func dashboardConfig(c *cli.Run, d *cli.Daemon) dashboard.Config {
	cfg := dashboard.Config{Control: d.Control, Source: d.Context, Explain: d.Explain}
	// A command from the page must reach this cluster from any shell and any folder.
	host := cmp.Or(c.Host, os.Getenv("WARDEN_HOST"))
	switch {
	case d.Remote != nil:
		reference := d.Context
		if path, err := filepath.Abs(reference); err == nil && remote.IsPath(reference) {
			reference = path
		}
		cfg.Flags = "--context " + ui.ShellValue(reference)
		return cfg
	case host != "":
		cfg.Source, cfg.Flags = host, "--host "+ui.ShellValue(host)
	default:
		cfg.Source, cfg.Flags = warden.DefaultSocket, "--context "+remote.Default
	}
	// After a long outage, gRPC waits up to two minutes before it dials again. That pause stays for
	// ssh, because a host may ban a client whose logins keep failing.
	if !strings.HasPrefix(host, "ssh://") {
		cfg.Explain = func(ctx context.Context, err error) error {
			defer explained{d}.conn().ResetConnectBackoff()
			return d.Explain(ctx, err)
		}
	}
	return cfg
}

// onEnter calls f for each line of the input, until the input or ctx ends.
func onEnter(ctx context.Context, input io.Reader, f func()) {
	ui.KeepRunningInBackground()
	for lines := bufio.NewReader(input); ctx.Err() == nil; {
		switch _, err := lines.ReadSlice('\n'); {
		case err == nil:
			f()
		case errors.Is(err, syscall.EIO): // The command runs in the background for now.
			warden.Sleep(ctx, time.Second)
		case !errors.Is(err, bufio.ErrBufferFull):
			return
		}
	}
}
