package store

import (
	"sync"

	"github.com/hashicorp/raft"
)

// The log cache is limited in both entries and bytes, because a single entry can be as large as
// warden.CommandBytes.
const (
	logCacheEntries = 4096
	logCacheBytes   = 8 << 20 // the newest entry is kept even if it is larger
)

// logCache keeps the newest stored entries in memory, because raft reads them again a moment later
// to replicate and apply them. It replaces raft.LogCache, which limits only the number of entries
// and drops all of them whenever raft compacts the log. It is safe for concurrent use.
type logCache struct {
	raft.LogStore

	mu          sync.RWMutex // guards the fields below; never held during I/O
	ring        []*raft.Log  // the entry with index i is at i % len(ring)
	first, last uint64       // range of cached indexes; last is 0 if the cache is empty
	bytes       int
}

var _ raft.MonotonicLogStore = (*logCache)(nil)

func newLogCache(below raft.LogStore) *logCache {
	return &logCache{LogStore: below, ring: make([]*raft.Log, logCacheEntries)}
}

// IsMonotonic implements raft.MonotonicLogStore by asking the wrapped store.
func (c *logCache) IsMonotonic() bool {
	m, ok := c.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// GetLog implements raft.LogStore. The returned entry shares its bytes with the cache.
func (c *logCache) GetLog(index uint64, out *raft.Log) error {
	c.mu.RLock()
	var held *raft.Log
	if c.last > 0 && index >= c.first && index <= c.last {
		held = c.ring[index%uint64(len(c.ring))]
	}
	c.mu.RUnlock()
	if held != nil {
		*out = *held
		return nil
	}
	return c.LogStore.GetLog(index, out)
}

// StoreLog implements raft.LogStore.
func (c *logCache) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. The cache keeps the entries without copying them, so the
// caller must not modify them afterwards; raft never does. After an error the cache holds no
// entries at these indexes, because the write may or may not have succeeded.
func (c *logCache) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	err := c.LogStore.StoreLogs(logs)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drop(logs[0].Index, ^uint64(0))
	if err != nil {
		return err
	}
	// After a gap in the indexes, the wrapped log holds only the new entries.
	if c.last > 0 && c.last+1 != logs[0].Index {
		c.drop(0, ^uint64(0))
	}
	for _, l := range logs {
		if c.last-c.first+1 == uint64(len(c.ring)) && c.last > 0 {
			c.dropFirst()
		}
		if c.last == 0 {
			c.first = l.Index
		}
		c.last = l.Index
		c.ring[l.Index%uint64(len(c.ring))] = l
		c.bytes += size(l)
		for c.bytes > logCacheBytes && c.first < c.last {
			c.dropFirst()
		}
	}
	return nil
}

// DeleteRange implements raft.LogStore.
func (c *logCache) DeleteRange(low, high uint64) error {
	c.mu.Lock()
	c.drop(low, high)
	c.mu.Unlock()
	return c.LogStore.DeleteRange(low, high)
}

// drop evicts the entries from low to high. If that range lies in the middle of the cache, drop
// also evicts all later entries. The caller must hold mu.
func (c *logCache) drop(low, high uint64) {
	for c.last > 0 && low <= c.first && high >= c.first {
		c.dropFirst()
	}
	for c.last > 0 && low <= c.last && high >= c.first {
		i := c.last % uint64(len(c.ring))
		c.bytes -= size(c.ring[i])
		c.ring[i] = nil
		if c.last--; c.last < c.first {
			c.first, c.last = 0, 0
		}
	}
}

// dropFirst evicts the oldest entry. The cache must not be empty, and the caller must hold mu.
func (c *logCache) dropFirst() {
	i := c.first % uint64(len(c.ring))
	c.bytes -= size(c.ring[i])
	c.ring[i] = nil
	if c.first++; c.first > c.last {
		c.first, c.last = 0, 0
	}
}

func size(l *raft.Log) int { return len(l.Data) + len(l.Extensions) }
