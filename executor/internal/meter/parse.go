package meter

import (
	"bytes"
	"strconv"
)

// number returns the decimal number in text, or nil if text is anything else, such as "max".
func number(text []byte) *uint64 {
	n, err := strconv.ParseUint(string(bytes.TrimSpace(text)), 10, 64)
	if err != nil {
		return nil
	}
	return &n
}

// keyed returns the number on the line that starts with key, or nil.
func keyed(text []byte, key string) *uint64 {
	for line := range bytes.Lines(text) {
		if value, ok := bytes.CutPrefix(line, []byte(key)); ok {
			return number(value)
		}
	}
	return nil
}

// add adds the number in text to sum.
func add(sum *uint64, text []byte) {
	if n := number(text); n != nil {
		*sum += *n
	}
}

// deviceBytes adds up the devices in io.stat, whose lines are like "8:0 rbytes=1 wbytes=2 rios=3".
// As in `docker stats`, traffic through stacked devices counts once for each device.
func deviceBytes(stat []byte) (read, written *uint64) {
	read, written = new(uint64), new(uint64)
	for field := range bytes.FieldsSeq(stat) {
		if value, ok := bytes.CutPrefix(field, []byte("rbytes=")); ok {
			add(read, value)
		} else if value, ok := bytes.CutPrefix(field, []byte("wbytes=")); ok {
			add(written, value)
		}
	}
	return read, written
}

// traffic adds up the devices in /proc/net/dev, except loopback. A device's line has its name, a
// colon, eight counters for receiving and eight for sending; see proc_pid_net(5).
func traffic(dev []byte) (received, sent *uint64) {
	if dev == nil {
		return nil, nil
	}
	received, sent = new(uint64), new(uint64)
	for line := range bytes.Lines(dev) {
		name, rest, isDevice := bytes.Cut(line, []byte(":"))
		if !isDevice || string(bytes.TrimSpace(name)) == "lo" {
			continue
		}
		if counters := bytes.Fields(rest); len(counters) > 8 {
			add(received, counters[0])
			add(sent, counters[8])
		}
	}
	return received, sent
}
