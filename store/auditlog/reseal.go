package auditlog

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"syscall"

	"warden"
	"warden/store/sealedlog"
)

// Stale counts the segments whose header is not sealed under the Sealer's primary key. It returns
// CodeUnsupported if the Sealer does not implement sealedlog.Rotating, and any error from reading.
func (l *Log) Stale() (n int, err error) {
	err = l.eachStale(context.Background(), func(uint64, []byte) error { n++; return nil })
	return n, warden.Wrap("scanning the audit log", err)
}

// Reseal seals the header of every segment under the Sealer's primary key, and overwrites the old
// header. The blocks keep their keys, so the cost is two small synced writes for each segment.
// Later records go into a new segment, whose key the older keys never protected.
//
// Reseal returns the errors of ctx, of Stale and of the disk. Another call continues the work.
func (l *Log) Reseal(ctx context.Context) error {
	return warden.Wrap("resealing the audit log", l.eachStale(ctx, func(first uint64, plain []byte) error {
		switch s := l.named(first); {
		case s != nil && s == l.active:
			return l.roll()
		case s != nil:
			return l.finish(s)
		}
		// The file has damaged blocks, but what remains of it must stay readable.
		var h header
		if err := json.Unmarshal(plain, &h); err != nil {
			return err
		}
		f, err := l.cfg.Files.Open(segmentName(first), os.O_RDWR)
		if err != nil {
			return err
		}
		defer f.Close()
		return l.rewriteHeader(f, first, h)
	}))
}

// eachStale calls fn, with l.disk held, for each file with a stale header. plain is the header.
func (l *Log) eachStale(ctx context.Context, fn func(first uint64, plain []byte) error) error {
	r, ok := l.cfg.Sealer.(sealedlog.Rotating)
	if !ok {
		return warden.Errorf(warden.CodeUnsupported, "", "its sealer cannot change its key")
	}
	// The lock waits for a segment that is being published, and the flush removes the temporary
	// files of a crash.
	l.disk.Lock()
	_ = l.flush()
	names, err := l.cfg.Files.List()
	l.disk.Unlock()
	if err != nil {
		return err
	}
	for _, name := range slices.Backward(names) {
		first, ok := parseName(name)
		if !ok {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		l.disk.Lock()
		plain, err := l.staleHeader(r, first)
		if plain != nil {
			err = fn(first, plain)
		}
		l.disk.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// staleHeader returns the header of a file if a copy of the header is damaged or under an older
// key. It returns nil for a file that no key opens.
func (l *Log) staleHeader(r sealedlog.Rotating, first uint64) ([]byte, error) {
	f, err := l.cfg.Files.Open(segmentName(first), os.O_RDONLY)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ELOOP) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	slots, err := l.readSlots(f, first)
	if err != nil || !slices.ContainsFunc(slots[:], func(s slot) bool { return s.plain == nil || !r.UnderPrimary(s.sealed) }) {
		return nil, err
	}
	if slots[0].plain != nil {
		return slots[0].plain, nil
	}
	return slots[1].plain, nil
}
