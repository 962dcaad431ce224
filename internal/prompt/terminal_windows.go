package prompt

import (
	"errors"
	"os"
	"syscall"
	"time"
	"unicode/utf16"
	"unicode/utf8"
	"unsafe"

	"golang.org/x/sys/windows"
)

// interrupts are the signals that end a question. Closing the console's window sends SIGTERM.
var interrupts = []os.Signal{os.Interrupt, syscall.SIGTERM}

var (
	kernel32  = windows.NewLazySystemDLL("kernel32.dll")
	peekInput = kernel32.NewProc("PeekConsoleInputW")
	readInput = kernel32.NewProc("ReadConsoleInputW")
)

// inputRecord is an INPUT_RECORD that is read as a KEY_EVENT_RECORD.
type inputRecord struct {
	kind                        uint16
	down                        int32
	repeat, key, scanCode, char uint16
	modifiers                   uint32
}

// isText reports whether the record yields a character. A character that is typed as Alt and its
// number arrives when Alt is released.
func (r inputRecord) isText() bool {
	const keyEvent, alt = 1, 0x12
	return r.kind == keyEvent && r.char != 0 && (r.down != 0 || r.key == alt)
}

func (t *Terminal) handle() windows.Handle { return windows.Handle(t.in.Fd()) }

// quiet sets the console mode for reading an answer. Echo and line buffering are off, and Ctrl-C
// still interrupts. Pastes are marked, unless the console is too old for that.
func (t *Terminal) quiet() (keys editKeys, restore func(), err error) {
	var before uint32
	if err := windows.GetConsoleMode(t.handle(), &before); err != nil {
		return keys, nil, err
	}
	mode := before&^(windows.ENABLE_ECHO_INPUT|windows.ENABLE_LINE_INPUT) | windows.ENABLE_PROCESSED_INPUT
	if err = windows.SetConsoleMode(t.handle(), mode|windows.ENABLE_VIRTUAL_TERMINAL_INPUT); err != nil {
		err = windows.SetConsoleMode(t.handle(), mode)
	}
	const control = 0x1f
	return editKeys{'\b', 'U' & control, 'W' & control, 'D' & control}, func() { windows.SetConsoleMode(t.handle(), before) }, err
}

// control sends an escape sequence to the console, if the console interprets such sequences.
func (t *Terminal) control(sequence string) {
	screen, err := os.OpenFile("CONOUT$", os.O_RDWR, 0)
	if err != nil {
		return
	}
	defer screen.Close()
	h := windows.Handle(screen.Fd())
	var before uint32
	if windows.GetConsoleMode(h, &before) == nil && windows.SetConsoleMode(h, before|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING) == nil {
		screen.WriteString(sequence)
		windows.SetConsoleMode(h, before)
	}
}

// poll reports whether text is waiting or arrives within d. It drops other events, such as the
// release of a key, because they would end the wait although a read would block.
func (t *Terminal) poll(d time.Duration) (bool, error) {
	for end := time.Now().Add(d); ; {
		event, err := windows.WaitForSingleObject(t.handle(), uint32(max(0, time.Until(end).Milliseconds())))
		if err != nil || event != windows.WAIT_OBJECT_0 {
			return false, err
		}
		var record inputRecord
		var n uint32
		if ok, _, err := peekInput.Call(t.in.Fd(), uintptr(unsafe.Pointer(&record)), 1, uintptr(unsafe.Pointer(&n))); ok == 0 {
			return false, err
		}
		if n == 0 || record.isText() {
			return n > 0, nil
		}
		if ok, _, err := readInput.Call(t.in.Fd(), uintptr(unsafe.Pointer(&record)), 1, uintptr(unsafe.Pointer(&n))); ok == 0 {
			return false, err
		}
	}
}

// receive reads text as UTF-8. It does not use os.File, which keeps a copy of what it has read.
func (t *Terminal) receive(b []byte) (int, error) {
	units := make([]uint16, len(b)/utf8.UTFMax)
	defer clear(units)
	var n, more uint32
	if err := windows.ReadConsole(t.handle(), &units[0], uint32(len(units)-1), &n, nil); err != nil {
		return 0, err
	}
	if n == 0 {
		return 0, errors.New("the terminal was closed")
	}
	if last := units[n-1]; last >= 0xd800 && last < 0xdc00 { // the first half of a surrogate pair
		if err := windows.ReadConsole(t.handle(), &units[n], 1, &more, nil); err != nil {
			return 0, err
		}
	}
	runes := utf16.Decode(units[:n+more])
	defer clear(runes)
	text := b[:0]
	for _, r := range runes {
		text = utf8.AppendRune(text, r)
	}
	return len(text), nil
}
