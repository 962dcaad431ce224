package zones

import (
	"github.com/spf13/pflag"

	"warden/cmd/wardenctl/internal/cli"
	"warden/dockerspec"
)

const logsHelp = `

# Logs
Nodes can forward the output of tasks. DEST is journald, or a syslog server as tcp://HOST:PORT or tcp+tls://HOST:PORT.
Each record begins with its length. For a receiver that expects a line feed after each record, write tcp+lf:// or tcp+tls+lf://.
--log-forward sends the output of all tasks of the zone there, also of those that run already. A service can name its own
destination with --log-driver, if the zone allows it. Nodes stop sending as soon as the zone withdraws a destination.`

// warnOfFraming warns of a --log-forward with tcp://, which may come from the settings of a Docker
// Engine.
func warnOfFraming(c *cli.Run, flags *pflag.FlagSet) {
	if text, hint := dockerspec.FramingWarning(flags.Lookup("log-forward").Value.String(), "rfc5424"); text != "" {
		c.Warn("%s; %s", text, hint)
	}
}
