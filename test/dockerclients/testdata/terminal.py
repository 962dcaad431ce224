"""Runs a command in a terminal of 30 rows and 100 columns, and exits with the command's code.

Usage: terminal.py STEP... -- COMMAND...

The step "<TEXT" waits until the command prints TEXT, ">KEYS" types KEYS, and "ROWSxCOLUMNS"
resizes the terminal. TEXT and KEYS may have Python's escapes.
"""

import fcntl
import os
import pty
import signal
import struct
import sys
import termios


def resize(terminal, size):
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", *map(int, size.split("x")), 0, 0))


def read():
    try:
        return os.read(terminal, 4096)
    except OSError:  # the command has closed the terminal
        return b""


def give_up(*_):
    sys.exit(f"at the step {step!r}, the terminal has {unread!r}")


dashes = sys.argv.index("--")
pid, terminal = pty.fork()
if pid == 0:
    resize(0, "30x100")
    os.execvp(sys.argv[dashes + 1], sys.argv[dashes + 1 :])

unread = b""
signal.signal(signal.SIGALRM, give_up)
signal.alarm(120)
for step in sys.argv[1:dashes]:
    text = step[1:].encode().decode("unicode_escape").encode()
    if step[0] == ">":
        os.write(terminal, text)
    elif step[0] == "<":
        while text not in unread:
            unread += read() or give_up()
        unread = unread.partition(text)[2]
    else:
        resize(terminal, step)
step = "the end"
while more := read():
    unread += more
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
