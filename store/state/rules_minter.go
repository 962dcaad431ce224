package state

import (
	"warden"
	"warden/api"
	"warden/policy"
)

// The rules in this file make sure that a token neither exceeds nor outlives the right of the
// operator who minted it. A thief could otherwise keep a way into the cluster after the stolen key
// is removed.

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

// checkApprover refuses the approval of a node with a token whose minter could not approve that
// node. Tokens have minters only from warden.OperatorsVersion on.
func checkApprover(x *tx, old, next *api.Node) error {
	if x.version() < warden.OperatorsVersion || old == nil {
		return nil
	}
	approves := next.GetApprovedNs() != 0 && next.GetApprovedNs() != old.GetApprovedNs()
	if !approves {
		return nil
	}
	for _, op := range x.cmd.GetOperations() {
		t := x.token(op.GetUseToken().GetTokenId())
		if t.GetMinterId() == "" {
			continue
		}
		minter := &guard{operator: x.operator(t.GetMinterId())}
		// The refusal goes to the node's host, so it names neither the minter nor the grants.
		if minter.limited() && minter.worker(old, policy.Maintain) != nil {
			return warden.Hint(warden.Errorf(warden.CodeDenied, "", "a maintainer's token cannot approve a former manager, or a node that is moving to a zone of others"),
				"ask an admin to run `wardenctl node approve "+old.GetId()+"`")
		}
	}
	return nil
}

// revokeMinted revokes the tokens and invitations that an operator has minted and could not mint
// again, because the operator, the key or the grant is gone.
func revokeMinted(x *tx, operatorID string) {
	o := x.operator(operatorID)
	for old := range every[*api.Token](x.txn, api.Kind_KIND_TOKEN) {
		if old.GetMinterId() != operatorID || !mayAdmit(old, x.now) {
			continue
		}
		if couldMintAgain(o, old) {
			continue
		}
		next := api.Clone(old)
		next.RevokedNs = x.now
		x.store(api.Kind_KIND_TOKEN, old, next)
	}
}

// couldMintAgain reports whether the operator still has the key that minted the token, and the
// right to mint such a token. o is nil for a removed operator.
func couldMintAgain(o *api.Operator, t *api.Token) bool {
	key := t.GetMinterKeyId()
	hasKey := o.Key(key) != nil || o.HasSubject(key)
	if !hasKey {
		return false
	}
	minter := &guard{operator: o}
	return !minter.limited() || minter.token(t) == nil
}

// mayAdmit reports whether the token is outstanding or can become so again. A join token that is
// used up gets a use back when a node withdraws its join.
func mayAdmit(t *api.Token, now int64) bool {
	if isJoinToken := t.GetOperatorId() == ""; isJoinToken {
		return isInForce(t, now)
	}
	return isOutstanding(t, now)
}

// revokeAfterwards schedules revokeMinted for the end of the command.
func revokeAfterwards(x *tx, operatorID string) {
	x.after = append(x.after, func(x *tx) error { revokeMinted(x, operatorID); return nil })
}
