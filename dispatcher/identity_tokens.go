package dispatcher

import (
	"time"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/store"
)

// admitTokens returns the first tasks whose tokens fit into one batch and into the node's
// allowance. The node asks again for the tokens of the other tasks.
func (i *identifier) admitTokens(tasks []string) []string {
	v, now, room := i.s.d.cfg.Store.View(), time.Now(), warden.IdentityBatchMax
	for n, id := range tasks {
		cost := max(1, len(v.Task(id).GetSpec().GetIdentity().GetAudiences()))
		if room -= cost; room < 0 {
			return tasks[:n]
		}
		for range cost {
			if ok, _ := i.s.d.svids.tokens.Spend(i.s.peer.NodeID, i.s.id, now); !ok {
				i.refuse(warden.Errorf(warden.CodeLimited, "signing for tasks", "the node asks for more tokens than its tasks can need"))
				return tasks[:n]
			}
		}
	}
	return tasks
}

// signTokens answers each of i.due with tokens or a refusal. A full batch takes less than half of a
// message, and about a quarter of a second.
func (i *identifier) signTokens(signer *identity.Signer, v *store.View, now time.Time) (answers []*api.TaskTokens) {
	for _, id := range i.due {
		tokens, err := signer.Tokens(v, i.s.peer.NodeID, id, now)
		answer := &api.TaskTokens{TaskId: id, Tokens: tokens}
		if err != nil {
			answer.Refusal = err.Error()
			if warden.CodeOf(err) != warden.CodeConflict {
				i.refuse(err)
			}
		}
		answers = append(answers, answer)
	}
	return answers
}
