// Package swtpm gives a test a TPM 2 of its own: the emulator swtpm, on a Unix socket.
package swtpm

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TPM is one emulator. It is not safe for concurrent use.
type TPM struct {
	// Socket is a value for --tpm2-device.
	Socket string

	t     testing.TB
	cmd   *exec.Cmd  // nil while the TPM has no power
	ended chan error // receives the result of cmd
}

// New starts a TPM that ends with the test, or skips the test if swtpm is missing.
func New(t testing.TB) *TPM {
	t.Helper()
	testcluster.Need(t, "swtpm")
	dir, err := os.MkdirTemp("", "tpm") // The path of t.TempDir can be too long for a socket.
	if err != nil {
		t.Fatal(err)
	}
	m := &TPM{Socket: filepath.Join(dir, "socket"), t: t}
	t.Cleanup(func() { m.Kill(); os.RemoveAll(dir) })
	m.Start()
	return m
}

// Start powers the TPM on, with the state that it had.
func (m *TPM) Start() {
	m.t.Helper()
	m.cmd = exec.Command("swtpm", "socket", "--tpm2", "--tpmstate", "dir="+filepath.Dir(m.Socket), "--flags", "not-need-init,startup-clear",
		"--server", "type=unixio,path="+m.Socket, "--ctrl", "type=unixio,path="+m.Socket+".ctrl")
	m.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	m.ended = make(chan error)
	go func() { // ends with the emulator
		// The kernel sends Pdeathsig when the starting thread ends, and other tests end threads.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := m.cmd.Start()
		started <- err
		if err == nil {
			m.ended <- m.cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		m.cmd = nil
		m.t.Fatal(err)
	}
	testcluster.Await(m.t, time.Minute, func() error {
		conn, err := net.Dial("unix", m.Socket)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// Kill cuts the TPM's power, and removes its socket. It does nothing if the TPM is off.
func (m *TPM) Kill() {
	if m.cmd == nil {
		return
	}
	_ = m.cmd.Process.Kill()
	<-m.ended
	m.cmd = nil
	os.Remove(m.Socket)
}

// StateFile returns the path of the file with the TPM's seeds. A copy of it clones the TPM.
func (m *TPM) StateFile() string { return filepath.Join(filepath.Dir(m.Socket), "tpm2-00.permall") }

// Tool runs a program of tpm2-tools on the TPM, and returns its output.
func (m *TPM) Tool(program string, args ...string) []byte {
	m.t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), "TPM2TOOLS_TCTI=swtpm:path="+m.Socket)
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s %q = %v: %s", program, args, err, out)
	}
	return out
}
