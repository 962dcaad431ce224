package runner

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"warden/executor"
	"warden/executor/confine"
	"warden/executor/health"
	"warden/executor/internal/copier"
	"warden/executor/internal/drain"
)

// Server runs commands as children of this process, which must have the rights of the task's
// program.
type Server struct {
	Env    []string        // the program's environment
	Reaper *confine.Reaper // reaps all children of this process
	Mark   *health.Mark
	// Fork starts a command. It is syscall.ForkExec, or a function that also applies the program's
	// settings that this process does not pass on.
	Fork func(path string, args []string, attr *syscall.ProcAttr) (pid int, err error)
}

// Serve accepts the daemon's connections on the socket that Listen created, and runs one command
// for each. It returns only when the socket fails.
func (s *Server) Serve(socket *os.File) error {
	l, err := net.FileListener(socket)
	socket.Close()
	if err != nil {
		return err
	}
	defer l.Close()
	return accept(l, s.answer)
}

// answer reads one request, runs its command, and sends the result.
func (s *Server) answer(l *link) {
	defer l.Close()
	r, ok := l.receiveRequest()
	if len(r.Copy) > 0 {
		// The copier's threads count towards the task's limit on processes.
		r.Args, r.Env = append([]string{"/proc/self/exe", copier.Verb}, r.Copy...), []string{"GOMAXPROCS=1", "GODEBUG="}
	}
	if !ok || len(r.Args) == 0 {
		return
	}
	// The error is not wrapped, because a missing directory does not mean "command not found".
	if err := enterable(r.Workdir); err != nil {
		_ = l.sendJSON(kindResult, result{Code: executor.CodeCannotRun, Problem: fmt.Sprintf("the working directory %.200q: %v", r.Workdir, err)})
		return
	}
	f, err := openFiles(r)
	if err != nil {
		_ = l.sendJSON(kindResult, result{Code: executor.CodeCannotRun, Problem: "opening the command's input and output: " + err.Error()})
		return
	}
	defer closeAll(f.input, f.stdout, f.stderr)
	pid, end, err := s.start(r, f)
	closeAll(f.theirs[:]...)
	if err != nil {
		_ = l.sendJSON(kindResult, refusal(r.Args[0], err))
		return
	}
	_ = l.send(kindStarted, nil)
	finish := []func(){drain.Copy(stream{l, kindStdout}, f.stdout)}
	if f.stderr != nil {
		finish = append(finish, drain.Copy(stream{l, kindStderr}, f.stderr))
	}
	gone := make(chan struct{})
	go func() { // ends with the connection
		defer close(gone)
		f.obey(l)
	}()
	select {
	case status := <-end:
		for _, rest := range finish {
			rest()
		}
		ended := result{Code: status.ExitStatus()}
		if status.Signaled() {
			ended = result{Signal: int(status.Signal())}
		}
		_ = l.sendJSON(kindResult, ended)
	case <-gone:
		_ = unix.Kill(-pid, unix.SIGKILL)
	}
}

// enterable returns an error unless dir is "" or a directory that this process can enter.
func enterable(dir string) error {
	if dir == "" {
		return nil
	}
	var info unix.Stat_t
	return unix.Stat(dir+"/.", &info)
}

// start starts the command of r in a new session.
func (s *Server) start(r request, f files) (pid int, end <-chan syscall.WaitStatus, err error) {
	env := Merge(s.Env, r.Env)
	if r.Terminal != nil {
		env = Merge([]string{"TERM=xterm"}, env)
	}
	attr := &syscall.ProcAttr{Dir: r.Workdir, Env: env, Sys: &syscall.SysProcAttr{Setsid: true, Setctty: r.Terminal != nil}}
	for _, file := range f.theirs {
		attr.Files = append(attr.Files, file.Fd())
	}
	return s.Reaper.Start(func() (pid int, err error) {
		path, err := Find(r.Args[0], r.Workdir, env)
		if err != nil {
			return 0, err
		}
		err = s.Mark.AsProgram(func() error {
			pid, err = s.Fork(path, r.Args, attr)
			return err
		})
		return pid, err
	})
}

// refusal returns the result of a command that could not be started.
func refusal(name string, err error) result {
	r, why := result{Code: executor.CodeCannotRun}, err.Error()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		r.Code, why = executor.CodeNotFound, "the task does not have this program or its interpreter"
	case errors.Is(err, fs.ErrPermission):
		why = "the task's user may not run this program"
	case errors.Is(err, unix.ENOEXEC):
		why = "the file is neither a program for this node nor a script that begins with #!"
	case errors.Is(err, unix.EAGAIN):
		why = "the task has reached its limit on processes"
	}
	r.Problem = fmt.Sprintf("%.200q: %s", name, why)
	return r
}

// files holds both ends of a command's standard input, output and error. With a terminal, input and
// stdout are the same file, and stderr is nil.
type files struct {
	theirs                [3]*os.File
	input, stdout, stderr *os.File
}

func openFiles(r request) (f files, err error) {
	if r.Terminal != nil {
		t, err := OpenTerminal()
		if err != nil {
			return f, err
		}
		Resize(t.Ours, *r.Terminal)
		return files{theirs: [3]*os.File{t.Program, t.Program, t.Program}, input: t.Ours, stdout: t.Ours}, nil
	}
	if r.Input {
		f.theirs[0], f.input, err = os.Pipe()
	} else {
		f.theirs[0], err = os.Open(os.DevNull)
	}
	if err == nil {
		f.stdout, f.theirs[1], err = os.Pipe()
	}
	if err == nil {
		f.stderr, f.theirs[2], err = os.Pipe()
	}
	if err != nil {
		closeAll(append(f.theirs[:], f.input, f.stdout)...)
	}
	return f, err
}

func (f files) isTerminal() bool { return f.stderr == nil }

// closeAll closes the files. Closing a file that is nil or already closed is harmless.
func closeAll(all ...*os.File) {
	for _, f := range all {
		f.Close()
	}
}

// obey handles the daemon's frames until the daemon hangs up.
func (f files) obey(l *link) {
	input := make(chan []byte, 1)
	defer close(input)
	go f.feed(l, input) // ends when input is closed and the command's files are closed
	for {
		kind, data, err := l.receive(chunkMax)
		var size executor.TerminalSize
		switch {
		case err != nil:
			return
		case kind == kindInput:
			input <- data
		case kind == kindSize && f.isTerminal() && json.Unmarshal(data, &size) == nil:
			Resize(f.input, size)
		}
	}
}

// endOfFile is Ctrl-D, which ends the input of a terminal if it comes at the start of a line.
const endOfFile = "\x04"

// feed writes the input to the command. If the command has closed its input, feed drops the rest.
func (f files) feed(l *link, input <-chan []byte) {
	end := endOfFile
	for data := range input {
		switch {
		case len(data) > 0:
			_, _ = f.input.Write(data)
			_ = l.send(kindTaken, nil)
			if end = endOfFile; data[len(data)-1] != '\n' {
				end += endOfFile // the first one only delivers the unfinished line
			}
		case f.isTerminal():
			_, _ = f.input.WriteString(end)
		default:
			f.input.Close()
		}
	}
}
