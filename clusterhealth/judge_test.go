package clusterhealth_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/internal/clients/finding"
)

// A running node without trouble is well, even if the cluster has notes. Every other case gives the
// findings, the code and the hint of its row.
func TestJudge(t *testing.T) {
	const worker, manager = api.Role_ROLE_WORKER, api.Role_ROLE_MANAGER
	now := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	troubles := []*api.ErrorDetail{{Text: "the disk is full", Hint: "make room"}, {Text: "another trouble", Hint: "another hint"}}
	for _, c := range []struct {
		info    *api.InfoReply
		cluster *api.StatusReply
		err     error

		classes string
		code    warden.Code
		text    string // of the first finding
		hint    string // of the cause; "" if there must be no cause
	}{
		{info: &api.InfoReply{State: "running", Role: worker, SessionManager: "m1", LeafNotBeforeNs: now.UnixNano(), LeafNotAfterNs: now.UnixNano()}},
		{info: &api.InfoReply{State: "running", Role: manager}, cluster: &api.StatusReply{Findings: finding.List{finding.OtherNote.New("autolock is off")}}},
		{info: &api.InfoReply{State: "locked", UnlockKeyId: "key1", Troubles: troubles[:1]},
			classes: "state trouble", code: warden.CodeLocked, text: "this manager is locked", hint: "the unlock key whose ID is key1"},
		{info: &api.InfoReply{State: "locked", UnlockKeyId: "key1", UnlockProgress: &api.UnlockProgress{Threshold: 2}},
			classes: "state", code: warden.CodeLocked, text: "this manager is locked", hint: "2 shares of the unlock key whose ID is key1"},
		{info: &api.InfoReply{State: "locked", Role: worker, Message: "its TPM fails", Troubles: troubles[:1]},
			classes: "state trouble", code: warden.CodeLocked, text: "this worker is locked: its TPM fails", hint: "make room"},
		{info: &api.InfoReply{State: "locked", Role: worker}, classes: "state", code: warden.CodeLocked, text: "this worker is locked"},
		{info: &api.InfoReply{State: "uninitialized"}, classes: "state", code: warden.CodeUninitialized, text: "not in a cluster", hint: "swarm init"},
		{info: &api.InfoReply{State: "evicted", Role: worker, Message: "by root"}, classes: "state", code: warden.CodeEvicted, text: "its cluster: by root", hint: "as a new node"},
		{info: &api.InfoReply{State: "starting", Troubles: troubles[:1]}, classes: "state trouble", code: warden.CodeUnavailable, text: "the daemon is starting"},
		{info: &api.InfoReply{State: "running", Role: worker}, classes: "disconnected", code: warden.CodeUnavailable, text: "not connected", hint: "swarm reconnect"},
		{info: &api.InfoReply{State: "running", Role: worker, Troubles: troubles},
			classes: "trouble trouble disconnected", code: warden.CodeUnavailable, text: "the disk is full", hint: "make room"},
		{info: &api.InfoReply{State: "running", Role: worker, NodeId: "w1", NeedsApproval: true, Troubles: troubles[:1]},
			classes: "trouble disconnected needs-approval", code: warden.CodeUnavailable, text: "the disk is full", hint: "node approve w1"},
		{info: &api.InfoReply{State: "running", Role: manager, LeafNotBeforeNs: now.UnixNano() + 1}, classes: "not-yet-valid", code: warden.CodeUnavailable, text: "correct the clock"},
		{info: &api.InfoReply{State: "running", Role: manager, LeafNotAfterNs: now.UnixNano() - 1}, classes: "expired", code: warden.CodeUnavailable, text: "expired at 2030-01-02"},
		{info: &api.InfoReply{State: "running", Role: manager, Facts: &api.Facts{Node: &api.NodeFacts{IdentityExpiresNs: now.UnixNano() + 1}}}},
		{info: &api.InfoReply{State: "running", Role: manager, Facts: &api.Facts{Node: &api.NodeFacts{IdentityExpiresNs: now.UnixNano()}}},
			classes: "svid-expired", code: warden.CodeUnavailable, text: "expired at 2030-01-02"},
		{info: &api.InfoReply{State: "running", Role: manager}, err: errors.New("no answer"), classes: "no-status", code: warden.CodeUnavailable, text: "unknown: no answer"},
		{info: &api.InfoReply{State: "running", Role: manager}, cluster: &api.StatusReply{Findings: finding.List{finding.Other.New("0 of 1 tasks running")}},
			classes: "cluster", code: warden.CodeUnavailable, text: "0 of 1 tasks running"},
	} {
		v := clusterhealth.Judge(c.info, c.cluster, c.err, now)
		var classes []string
		for _, f := range v.Findings {
			classes = append(classes, f.Class)
		}
		if strings.Join(classes, " ") != c.classes || v.Code != c.code || v.Well() != (c.code == "") || !v.Well() && !strings.Contains(v.Findings[0].Text, c.text) {
			t.Errorf("Judge(%v, %v, %v) = %v [%s], want %q [%s], first %q", c.info, c.cluster, c.err, v.Findings, v.Code, c.classes, c.code, c.text)
		}
		if (v.Cause == nil) != (c.hint == "") || v.Cause != nil && !strings.Contains(v.Cause.Hint, c.hint) {
			t.Errorf("Judge(%v).Cause = %v, want the hint %q", c.info, v.Cause, c.hint)
		}
	}
}

func TestNotServing(t *testing.T) {
	for state, want := range map[string]warden.Code{"running": warden.CodeNotManager, "locked": warden.CodeLocked, "uninitialized": warden.CodeUninitialized, "evicted": warden.CodeUnavailable} {
		if err := clusterhealth.NotServing(&api.InfoReply{State: state}); warden.CodeOf(err) != want || warden.HintOf(err) == "" {
			t.Errorf("NotServing(%s) = %v [%s], want [%s] with a hint", state, err, warden.CodeOf(err), want)
		}
	}
}

func TestCertificateOf(t *testing.T) {
	underWay, ended := &api.RootRotation{Generation: 2, StartedNs: 1}, &api.RootRotation{Generation: 2, StartedNs: 1, EndedNs: 2}
	for _, c := range []struct {
		rotation *api.RootRotation
		node     *api.Node
		waitsAt  string
		want     clusterhealth.CertificateState
	}{
		{underWay, &api.Node{LeafGeneration: 3}, "", clusterhealth.CertificateCurrent},
		{underWay, &api.Node{LeafGeneration: 3, NextKeyHash: []byte{1}}, "", clusterhealth.CertificateNotProved},
		{underWay, &api.Node{LeafGeneration: 2}, "", clusterhealth.CertificateOldIssuingCA},
		{underWay, &api.Node{LeafGeneration: 1}, "", clusterhealth.CertificateOldRoot},
		{ended, &api.Node{LeafGeneration: 1}, "", clusterhealth.CertificateMissed},
		{ended, &api.Node{LeafGeneration: 1}, "192.0.2.1", clusterhealth.CertificateNeedsApproval},
	} {
		if got := clusterhealth.CertificateOf(&api.Cluster{IssuingGeneration: 3, RootRotation: c.rotation}, c.node, &api.NodeState{WaitsAt: c.waitsAt}); got != c.want {
			t.Errorf("CertificateOf(%v, %v) = %q, want %q", c.rotation, c.node, got, c.want)
		}
	}
}
