package state

import (
	"warden"
	"warden/api"
	"warden/policy"
)

// The rules in this file make sure that a token does not outlive the right of the operator who
// minted it. A thief could otherwise keep a way into the cluster after the stolen key is removed.

// noteMinter records in a new token which operator minted it, and with which key.
func noteMinter(x *tx, t *api.Token) {
	if x.version() < warden.OperatorsVersion {
		return
	}
	t.MinterId, t.MinterKeyId = "", ""
	if a := x.cmd.GetActor(); a.GetKind() == policy.KindOperator {
		t.MinterId, t.MinterKeyId = a.GetId(), a.GetKeyId()
	}
}

// revokeMinted revokes the outstanding tokens and invitations that an operator has minted and could
// not mint again: the operator, the key or the grant is gone.
func revokeMinted(x *tx, operatorID string) {
	o := as[*api.Operator](x.find(api.Kind_KIND_OPERATOR, operatorID))
	minter := &guard{operator: o}
	for _, old := range list[*api.Token](x.txn, api.Kind_KIND_TOKEN, byID+"_prefix", "") {
		if old.GetMinterId() != operatorID || !isOutstanding(old, x.now) {
			continue
		}
		if o.Key(old.GetMinterKeyId()) != nil && (!minter.limited() || minter.token(old) == nil) {
			continue
		}
		next := api.Clone(old)
		next.RevokedNs = x.now
		x.store(api.Kind_KIND_TOKEN, old, next)
	}
}

// revokeAfterwards has revokeMinted run when all operations of the command are done.
func revokeAfterwards(x *tx, operatorID string) {
	x.after = append(x.after, func(x *tx) error { revokeMinted(x, operatorID); return nil })
}
