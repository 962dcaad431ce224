package health

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sys/unix"

	"warden/internal/lazy"
)

// The daemon sends a request to the task's runner, which replies with an answer. Each message is
// one packet.
type (
	request struct{ Timeout time.Duration }

	answer struct {
		Code    int    `json:",omitempty"` // the exit code, or 128 plus the signal's number
		Late    bool   `json:",omitempty"` // whether the command timed out and was killed
		Problem string `json:",omitempty"` // why the command could not run
		Output  []byte `json:",omitempty"` // the tail of the command's output
	}
)

const (
	outputMax = 1 << 10 // maximum size of answer.Output, in bytes
	textMax   = 400     // bytes of output that a failure message shows
	packetMax = 8 << 10 // maximum size of a packet, in bytes
)

// failure returns a one-line reason why the check failed, or "" if it succeeded.
func (a answer) failure(timeout time.Duration) string {
	why := ""
	switch {
	case a.Problem != "":
		return "the health check could not run: " + readable([]byte(a.Problem))
	case a.Late:
		why = fmt.Sprintf("the health check took longer than %s", timeout)
	case a.Code == 0:
		return ""
	case a.Code > 128 && unix.SignalName(unix.Signal(a.Code-128)) != "":
		why = "the health check was ended by " + unix.SignalName(unix.Signal(a.Code-128))
	default:
		why = fmt.Sprintf("the health check ended with code %d", a.Code)
	}
	if text := readable(a.Output); text != "" {
		why += ": " + text
	}
	return why
}

// codes matches terminal escape sequences (ECMA-48): control sequences, control strings such as
// window titles, and single control functions.
var codes = lazy.Regexp(`\x1b(\[[0-?]*[ -/]*[@-~]|[\]PX^_][^\x07\x1b]*(\x07|\x1b\\)?|[ -/]*[0-~])`)

// readable returns the tail of b as one line of printable characters.
func readable(b []byte) string {
	s := codes().ReplaceAllString(strings.ToValidUTF8(string(b), ""), "")
	s = strings.Join(strings.Fields(strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, s)), " ")
	if len(s) > textMax {
		s = "…" + strings.ToValidUTF8(s[len(s)-textMax:], "")
	}
	return s
}

// Output is a writer that keeps the end of a command's output, as a health check does.
type Output struct{ tail }

// String returns the output as one line of printable characters.
func (o *Output) String() string { return readable(o.bytes) }
