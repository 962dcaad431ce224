package daemon

import (
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/shares"
)

// sharePool holds the shares of the unlock key that a locked manager has received. The shares are
// only in memory, and are wiped warden.SharesKeptFor after the newest one arrived. The zero value
// is ready for expect.
type sharePool struct {
	mu        sync.Mutex // guards all below
	collector shares.Collector
	until     time.Time
	timer     *time.Timer // fires at until
}

// expect makes the pool wait for the shares of the key with this ID, and wipes the shares of any
// other key. record may be nil, and is ignored if it belongs to another key.
func (p *sharePool) expect(keyID string, record *api.KeyShares) {
	if record.GetKeyId() != keyID {
		record = nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.collector.KeyID == keyID {
		return
	}
	p.collector.Wipe()
	p.collector = shares.Collector{Kind: shares.Kind{Purpose: shares.Unlock, Key: autolock.UnlockKeyText}, KeyID: keyID, Record: record}
}

// add is shares.Collector.Add. Only a share that is accepted extends the time.
func (p *sharePool) add(text []byte) (*shares.Combined, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	done, err := p.collector.Add(text)
	if warden.CodeOf(err) == warden.CodeTooLarge {
		err = warden.Hint(err, "run `wardenctl swarm unlock --reset`, and "+warden.HintOf(err))
	}
	if done != nil || err != nil {
		return done, err
	}
	p.until = time.Now().Add(warden.SharesKeptFor)
	if p.timer == nil {
		p.timer = time.AfterFunc(warden.SharesKeptFor, p.expire)
	}
	p.timer.Reset(warden.SharesKeptFor)
	return nil, nil
}

func (p *sharePool) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !time.Now().Before(p.until) { // A share may have arrived since the timer fired.
		p.collector.Wipe()
	}
}

// forget wipes all shares.
func (p *sharePool) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.collector.Wipe()
}

// record returns the record of the expected key's shares, or nil.
func (p *sharePool) record() *api.KeyShares {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.collector.Record
}

// progress says which shares have arrived.
func (p *sharePool) progress() *api.UnlockProgress {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := &api.UnlockProgress{}
	if r.Numbers, r.Threshold = p.collector.Progress(); len(r.Numbers) > 0 {
		r.KeptForNs = int64(max(0, time.Until(p.until)))
	}
	return r
}

// takeShare adds a sealed share to the pool, and starts the manager if the shares make the unlock
// key. u.op is held.
func (u *unlocker) takeShare(actor *api.Actor, kf *autolock.KeyFile, sealed []byte) (*api.UnlockReply, error) {
	var done *shares.Combined
	var number []uint32
	err := u.receive(sealed, "a share", warden.ShareTextMax, func(text []byte) error {
		share, err := shares.Parse(text)
		if err != nil {
			return err
		}
		share.Wipe()
		number = []uint32{uint32(share.Number)}
		done, err = u.shares.add(text)
		return err
	})
	u.noteLocked(actor, "give unlock share", err, numbersField("shares", number)...)
	if err != nil {
		return nil, err
	}
	u.logger.Info("received a share of the unlock key", "share", number[0], "subject", actor.Kind+":"+actor.Name)
	if done == nil {
		return &api.UnlockReply{NodeId: kf.NodeID, Progress: u.shares.progress()}, nil
	}
	defer done.Key.Wipe()
	if len(done.Forged) > 0 {
		u.logger.Warn("left out forged shares of the unlock key", "shares", done.Forged)
	}
	err = done.Key.Use(func(text []byte) error { return u.unlockWith(kf, text) })
	u.noteUnlock(actor, err, append(numbersField("shares", done.Numbers), numbersField("forged_shares", done.Forged)...)...)
	if err != nil {
		return nil, warden.Wrap("the shares made the key, but must be given again after this error", err)
	}
	return &api.UnlockReply{NodeId: kf.NodeID}, nil
}

// forgetShares empties the pool at an operator's request. u.op is held.
func (u *unlocker) forgetShares(actor *api.Actor, kf *autolock.KeyFile) *api.UnlockReply {
	u.shares.forget()
	u.noteLocked(actor, "reset unlock shares", nil)
	return &api.UnlockReply{NodeId: kf.NodeID, Progress: u.shares.progress()}
}
