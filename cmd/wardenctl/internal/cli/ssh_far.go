package cli

import (
	"encoding/json"
	"io"
	"net"
	"os"

	"github.com/spf13/cobra"

	"warden"
	"warden/cmd/wardenctl/internal/opt"
)

// dialMark starts the line with which dial-stdio greets. A dialGreeting in JSON follows. The two
// ends may be of different versions, so this format must stay.
const dialMark = "warden-dial-stdio "

// dialGreeting says why dial-stdio could not reach the socket. It is empty after a success.
type dialGreeting struct {
	Code   warden.Code `json:"code,omitempty"`
	Reason string      `json:"reason,omitempty"`
	Hint   string      `json:"hint,omitempty"`
}

// DialStdioCommand is the far end of --host ssh://. It never uses a context.
func DialStdioCommand(c *Run) *cobra.Command {
	return &cobra.Command{
		Use:     "dial-stdio",
		Short:   "Connect standard input and output to the daemon's socket, for --host ssh://",
		Example: "  wardenctl dial-stdio",
		Hidden:  true,
		Args:    opt.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var conn net.Conn
			path, err := socketPath(c.Host, os.Getenv("WARDEN_HOST"))
			if err == nil {
				if conn, err = new(net.Dialer).DialContext(cmd.Context(), "unix", path); err != nil {
					err = unreachable(path, err)
				}
			}
			var g dialGreeting
			if err != nil {
				g = dialGreeting{Code: warden.CodeOf(err), Reason: err.Error(), Hint: warden.HintOf(err)}
			}
			greeting, _ := json.Marshal(g)
			c.Printf("%s%s\n", dialMark, greeting)
			if err != nil {
				return err
			}
			defer conn.Close()
			ended := make(chan struct{}, 2)
			pass := func(to io.Writer, from io.Reader) { // ends with its input, or with the process
				io.Copy(to, from)
				ended <- struct{}{}
			}
			go pass(conn, c.Stdin)
			go pass(c.Stdout.W, conn)
			select {
			case <-ended:
			case <-cmd.Context().Done():
			}
			return nil
		},
	}
}
