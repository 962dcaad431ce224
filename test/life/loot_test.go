package life

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"warden"
	"warden/api"
	"warden/autolock"
)

// This file says what the thief takes, and how the thief tries each thing.

// values has the values of secrets, by their names.
type values map[string][]string

// addFrom adds the values that a task can read.
func (v values) addFrom(t task) {
	for _, name := range slices.Concat(t.service.secrets, t.service.passwords) {
		v.add(name, t.value(name))
	}
}

func (v values) add(name, value string) {
	if value != "" && !slices.Contains(v[name], value) {
		v[name] = append(v[name], value)
	}
}

// robHost gives the thief the credentials of a host that is about to be evicted.
func (s *story) robHost(m *machine) {
	s.stealSecrets(m)
	token := m.token
	if token != "" { // The first manager has never joined.
		s.steal("the join token of "+m.Name, mustBeDead, func() error { return s.tryToken(token) })
	}
	s.stealIdentities(m)
	s.stealKeys(m)
}

func (s *story) stealIdentities(m *machine) {
	for _, t := range filter(s.seen.running(), func(t task) bool { return t.host == m }) {
		if svid, err := identityOf(t); err == nil { // The task may have ended.
			s.steal("the identity of "+t.String(), "the workload CA is being replaced", func() error {
				peers := filter(s.seen.running(), func(peer task) bool { return !peer.host.isRemoved })
				return acceptedIf(slices.ContainsFunc(peers, func(peer task) bool { return peer.trusts(svid, t.service) == nil }))
			})
		}
	}
}

// valuesOf returns every value that the host's tasks have had since it joined. A manager knew the
// values of all hosts outside the guarded zone.
func (s *story) valuesOf(m *machine) values {
	had := values{}
	s.seen.change(func() {
		for _, w := range filter(s.workers, func(w *machine) bool { return w == m || m.zone == "" && w.zone != vault }) {
			for name, list := range s.seen.had[w] {
				had[name] = append(had[name], list...)
			}
		}
	})
	return had
}

func (s *story) stealSecrets(m *machine) {
	had := s.valuesOf(m)
	for _, name := range slices.Sorted(maps.Keys(had)) {
		stolen := slices.Compact(slices.Sorted(slices.Values(had[name])))
		s.steal("the secret "+name+" of "+m.Name, stillUsable+"(an old value of )?secret "+name+",", func() error {
			if name == generated { // Only tasks share this secret.
				return acceptedIf(slices.ContainsFunc(s.seen.running(), func(t task) bool {
					return !t.host.isRemoved && slices.Contains(stolen, t.value(name))
				}))
			}
			for _, value := range stolen {
				if err := s.trySecret(name, value); !errors.Is(err, errRefused) {
					return err
				}
			}
			return errRefused
		})
	}
}

// trySecret shows a value to the system that checks the secret.
func (s *story) trySecret(name, value string) (err error) {
	switch name {
	case dbAdmin:
		return s.logInAtDatabase("default", value)
	case dbReader:
		return s.logInAtDatabase(dbReader, value)
	case appSecret: // The store knows only the password of its task.
		return acceptedIf(slices.ContainsFunc(s.seen.appTasks(), func(t task) bool { return t.service == appStore && t.value(appTarget) == value }))
	case made:
		s.outside.change(func() { err = acceptedIf(slices.Contains(s.outside.accepted, value)) })
		return err
	}
	n, _ := strconv.Atoi(value)
	return acceptedIf(n >= s.thief.revoked[name])
}

func (s *story) keyFile(m *machine) *autolock.KeyFile {
	file, err := autolock.ReadKeyFile(filepath.Join(m.State(), "identity/node.key"))
	s.must("", err)
	return file
}

// stealKeys takes a node's key, and from a manager also the unlock key and the root CA.
func (s *story) stealKeys(m *machine) {
	file := s.keyFile(m)
	id, err := file.Identity()
	if file.Locked {
		key, unknown := autolock.ParseUnlockKey([]byte(s.unlockKeys[file.KeyID]))
		if unknown != nil {
			return // An event has lost the reply with this key.
		}
		id, err = file.Unlock(key)
		s.steal("the unlock key of "+m.Name, stillUsable+"the unlock key", func() error {
			return acceptedIf(slices.ContainsFunc(s.presentManagers(), func(other *machine) bool {
				_, err := s.keyFile(other).Unlock(key)
				return err == nil
			}))
		})
		// The root's key counts as working while a manager's certificate is under that root.
		s.steal("the root CA of "+m.Name, stillUsable+"the root CA key", func() error {
			return acceptedIf(slices.ContainsFunc(s.presentManagers(), func(other *machine) bool {
				return slices.Equal(s.keyFile(other).Chain[2], file.Chain[2])
			}))
		})
	}
	s.must("", err)
	cert := tls.Certificate{Certificate: id.Chain}
	s.must("", id.Key.Use(func(der []byte) (err error) {
		cert.PrivateKey, err = x509.ParsePKCS8PrivateKey(der)
		return err
	}))
	s.steal("the node key of "+m.Name, mustBeDead, func() error { return s.tryNodeKey(cert) })
}

// tryNodeKey connects to a manager as a node. The key works if the manager begins a session.
func (s *story) tryNodeKey(cert tls.Certificate) error {
	raw, err := s.thief.host.Dial(s.nextManager().Address(), callTime)
	if err != nil {
		return errors.Join(errNoAnswer, err)
	}
	conn := tls.Client(raw, &tls.Config{Certificates: []tls.Certificate{cert}, NextProtos: []string{warden.DoorNode}, InsecureSkipVerify: true})
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(callTime))
	// In TLS 1.3, the client finishes its handshake before the server checks the key.
	if err := conn.Handshake(); err != nil {
		return errors.Join(errNoAnswer, err)
	}
	call, err := firstCall(conn)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errors.Join(errNoAnswer, err)
	case call == api.Session_Evict_FullMethodName:
		return errors.New("the manager orders the node to wipe itself")
	}
	return err
}

// firstCall returns the first gRPC method that a manager calls on a node's connection.
func firstCall(conn io.ReadWriter) (method string, err error) {
	if _, err := io.ReadFull(conn, make([]byte, len(http2.ClientPreface))); err != nil {
		return "", err
	}
	frames := http2.NewFramer(conn, conn)
	frames.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	if err := frames.WriteSettings(); err != nil {
		return "", err
	}
	for {
		frame, err := frames.ReadFrame()
		if err != nil {
			return "", err
		}
		if headers, ok := frame.(*http2.MetaHeadersFrame); ok {
			return headers.PseudoValue("path"), nil
		}
	}
}

func (s *story) tryToken(token string) error {
	return answerOf(result(s.thief.host.Try("swarm", "join", "--token", token, s.nextManager().Address())))
}

// asThief runs wardenctl on the thief's host, with the contexts in one of the operators' folders.
func (s *story) asThief(folder string, args ...string) error {
	out, err := s.thief.host.Run(append(s.wardenctl(folder), args...)...)
	return answerOf(out, err)
}

var undecided = regexp.MustCompile(`\[(unavailable|limited|timeout|usage)\]`)

// answerOf turns the outcome of a command into the result of a try.
func answerOf(out string, err error) error {
	switch {
	case err == nil:
		return nil
	case undecided.MatchString(out):
		return fmt.Errorf("%w: %s", errNoAnswer, out)
	}
	return errors.New(out)
}

// robOperator gives the thief what a removed operator had: a context from an invitation, a context
// from a sign-on, an account at the provider, and a join token.
func (s *story) robOperator(name, token string) {
	for _, folder := range []string{name, name + signedOn} {
		s.steal("the context "+folder, mustBeDead, func() error { return s.asThief(folder, "service", "ls") })
	}
	s.steal("the sign-on of "+name, mustBeDead, func() error {
		args, err := s.signOnCommand(name)
		s.must("", errors.Join(err, os.RemoveAll(s.path("thief"))))
		return s.asThief("thief", args...)
	})
	s.steal("the join token of "+name, mustBeDead, func() error { return s.tryToken(token) })
}

func (s *story) presentManagers() []*machine {
	return filter(s.managers, func(m *machine) bool { return !m.isRemoved })
}

// nextManager returns the managers in turn.
func (s *story) nextManager() *machine {
	s.thief.turn++
	present := s.presentManagers()
	return present[s.thief.turn%len(present)]
}
