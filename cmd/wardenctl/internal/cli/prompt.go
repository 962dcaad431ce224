package cli

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"

	"warden"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/prompt"
)

// YesAfterWarning is the help of --yes for a command that signs, and also asks after some warnings.
const YesAfterWarning = "do not ask before signing in a guarded zone, or after a warning"

// Confirm asks a question if standard input is a terminal, unless --yes was given. The caller
// pauses the deadline. Errors: CodeDenied unless the answer is yes.
func (c *Run) Confirm(ctx context.Context, question string) error {
	return c.ConfirmOn(ctx, c.Stdin, question)
}

// ConfirmOn is like Confirm, but reads the answer from in.
func (c *Run) ConfirmOn(ctx context.Context, in io.Reader, question string) error {
	if c.Signing.Yes || ui.TerminalOf(in) == nil {
		return nil
	}
	fmt.Fprintf(c.Stderr, "%s [y/N] ", question)
	answers := make(chan string, 1)
	go func() { // ends with the line, or with the process after an interrupt
		line, _ := bufio.NewReader(in).ReadString('\n')
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case answer := <-answers:
		if answer == "y" || answer == "yes" {
			return nil
		}
	case <-ctx.Done():
		fmt.Fprintln(c.Stderr)
	}
	return warden.Errorf(warden.CodeDenied, "", "you did not answer yes, so nothing has changed")
}

// Keyboard is for commands whose standard input may carry data. It opens the process's terminal if
// standard error is a terminal and standard input is not. Otherwise it returns standard input. The
// caller must call done.
func (c *Run) Keyboard() (in io.Reader, done func()) {
	if ui.TerminalOf(c.Stdin) == nil && ui.TerminalOf(c.Stderr) != nil {
		device := "/dev/tty"
		if runtime.GOOS == "windows" {
			device = "CONIN$"
		}
		if file, err := os.OpenFile(device, os.O_RDWR, 0); err == nil {
			return file, func() { file.Close() }
		}
	}
	return c.Stdin, func() {}
}

// Passphrase implements signer.Passphrase.
func (c *Run) Passphrase(ctx context.Context) ([]byte, error) {
	in, done := c.Keyboard()
	defer done()
	t := cmp.Or(c.Terminal(), prompt.On(in, c.Stderr))
	if t == nil {
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "", "the signing key needs a passphrase, but there is no terminal"),
			"load the key with `ssh-add` first")
	}
	return t.Ask(ctx, "passphrase of the signing key", ui.PassphraseMax)
}

// NeedsAnswer fails if standard input is no terminal and --yes was not given. It protects changes
// that the command line does not spell out.
func (c *Run) NeedsAnswer() error {
	if c.Signing.Yes || ui.TerminalOf(c.Stdin) != nil {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeUsage, "", "nothing has changed, because there is no terminal at which to ask you"),
		"read the change above, and repeat the command with --yes")
}
