package auditlog

// Waiting returns the bytes in the queue.
func (l *Log) Waiting() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range l.queue {
		n += len(b.lines)
	}
	return n
}
