package backup

import (
	"bufio"
	"io"
)

// Round lets tests run a round of the schedule at a time of their choice.
var Round = (*Schedule).round

const MemoryPerByteMax = memoryPerByte

// MemoryPerByte returns the estimated memory of a snapshot, divided by its size.
func MemoryPerByte(snapshot io.Reader) (float64, error) {
	m := &meter{from: bufio.NewReader(snapshot)}
	_, err := io.Copy(io.Discard, m)
	return float64(m.cost) / float64(m.size), err
}
