package backupfile

import (
	"bufio"
	"bytes"
	"io"
	"testing"
)

const MemoryPerByteMax = memoryPerByte

// MemoryPerByte returns the estimated memory of the snapshot from write, divided by its size.
func MemoryPerByte(t *testing.T, write func(io.Writer) error) float64 {
	var stream bytes.Buffer
	m := &meter{from: bufio.NewReader(&stream)}
	err := write(&stream)
	if err == nil {
		_, err = io.Copy(io.Discard, m)
	}
	if err != nil {
		t.Fatal(err)
	}
	return float64(m.cost) / float64(m.size)
}
