package health

import (
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sys/unix"
)

// What the daemon and process 1 of a task say to each other: a packet each.
type (
	request struct{ Timeout time.Duration }

	answer struct {
		Code    int    `json:",omitempty"` // of the command; 128 + number where a signal ended it
		Late    bool   `json:",omitempty"` // it took too long, and was killed
		Problem string `json:",omitempty"` // why it did not run
		Output  []byte `json:",omitempty"` // the end of what it wrote
	}
)

const (
	outputMax = 1 << 10 // bytes of answer.Output
	textMax   = 400     // bytes of what people read of it
	packetMax = 8 << 10 // bytes
)

// failure says why the check failed, on one line; "" where it succeeded.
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

// codes are those that a terminal obeys (ECMA-48): control sequences, strings such as titles, and single functions.
var codes = regexp.MustCompile(`\x1b(\[[0-?]*[ -/]*[@-~]|[\]PX^_][^\x07\x1b]*(\x07|\x1b\\)?|[ -/]*[0-~])`)

// readable returns the end of the text on one line, with nothing in it but what can be printed.
func readable(b []byte) string {
	s := codes.ReplaceAllString(strings.ToValidUTF8(string(b), ""), "")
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
