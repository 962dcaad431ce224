package hsm

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"warden"
	"warden/ca/hsm/protocol"
)

const (
	program     = "warden-kms"
	hintInstall = "install warden-kms of the same version beside warden on this host: `make kms install`"
	hintHSM     = "check that this host can reach the HSM, then try again"
)

// grace is how long warden-kms may keep running after its context has ended. Killing it during a
// login can leave a token's files half written.
const grace = 3 * time.Second

// turn lets one warden-kms run at a time. Overlapping logins fail on SoftHSM, and two Ensure calls
// would create two keys with one label.
var turn = make(chan struct{}, 1)

// find returns the path of warden-kms. It looks beside this executable first, then in PATH.
func find() (string, error) {
	if self, err := os.Executable(); err == nil {
		if path, err := exec.LookPath(filepath.Join(filepath.Dir(self), program)); err == nil {
			return path, nil
		}
	}
	return exec.LookPath(program)
}

// run sends one request to warden-kms and returns the result. The timeout includes the time spent
// waiting for other runs.
func run(ctx context.Context, timeout time.Duration, r protocol.Request) ([]byte, error) {
	path, err := find()
	if err != nil {
		return nil, protocol.Errorf(warden.CodeUnavailable, hintInstall, "the program %s is not installed", program)
	}
	input, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	done := make(chan protocol.Response, 1)
	select {
	case turn <- struct{}{}:
		// The goroutine ends when the process exits. A device driver can delay that even after
		// SIGKILL.
		go func() {
			defer func() { <-turn }()
			done <- execute(bounded, path, input)
		}()
	case <-bounded.Done():
	}
	var response protocol.Response
	select {
	case response = <-done:
	case <-bounded.Done():
	}
	switch {
	case ctx.Err() != nil:
		return nil, protocol.Errorf(warden.CodeUnavailable, hintHSM, "the call ended before the HSM answered: %w", ctx.Err())
	case bounded.Err() != nil:
		return nil, protocol.Errorf(warden.CodeUnavailable, hintHSM, "the HSM did not answer within %v", timeout)
	case response.Code != "":
		return nil, protocol.Errorf(response.Code, response.Hint, "%s", response.Cause)
	}
	return response.Result, nil
}

// execute runs the program until it exits. Its standard error is discarded, because a module may
// log the PIN there.
func execute(ctx context.Context, path string, input []byte) (response protocol.Response) {
	cmd := exec.CommandContext(ctx, path)
	cmd.Stdin = bytes.NewReader(input)
	// A new session has no terminal, so the program can neither prompt nor receive Ctrl-C.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel, cmd.WaitDelay = nil, grace
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return protocol.Response{Code: warden.CodeUnavailable, Hint: hintInstall, Cause: program + " does not start: " + err.Error()}
	}
	// a child of the module may hold the pipe open
	defer context.AfterFunc(ctx, func() { output.Close() })()
	err = json.NewDecoder(io.LimitReader(output, protocol.BytesMax)).Decode(&response)
	output.Close()
	// A complete response is valid regardless of the exit status.
	_ = cmd.Wait()
	isEmpty := response.Code == "" && len(response.Result) == 0
	if err != nil || isEmpty {
		return protocol.Response{Code: warden.CodeUnavailable, Hint: hintHSM, Cause: program + " ended without an answer (" + cmd.ProcessState.String() + ")"}
	}
	return response
}
