package fuzz_test

import (
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/guard"
	"warden/store"
	"warden/test/guardtest"
)

// This file holds the calls of FuzzControl for the charter of a guarded zone.

const guardedZone = "guarded"

func pushCharter(c *controlled) proto.Message {
	part := guardtest.New(c.t, guardedZone).Part(0)
	if c.in.pick(4) == 3 {
		part.Entries[0].Signatures = nil
	}
	return &api.PushCharterRequest{Zone: guardedZone, Part: part, Replace: c.in.pick(2) == 0}
}

func checkPushCharter(c *controlled, k *call, _, after *store.View) {
	stored := guard.New(guardedZone)
	if err := stored.Append(after.CharterEntry(guardedZone, 1)); err != nil || !proto.Equal(stored.Progress(), k.reply) {
		c.t.Fatalf("PushCharter = %v, but the stored chain is %v (%v)", k.reply, stored.Progress(), err)
	}
}

func readCharter(c *controlled) proto.Message {
	return &api.ReadCharterRequest{Zone: guardedZone, After: uint64(c.in.pick(3)) - 1}
}
