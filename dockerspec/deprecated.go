package dockerspec

// NoTokenHint is the hint for a join with NoToken.
//
// Deprecated: use NoTokenAdvice, which begins with the command that revokes no tokens.
const NoTokenHint = "run `TOKEN=$(docker swarm join-token --rotate -q worker)` on a manager (with Ansible, set rotate_worker_token), " +
	"or `wardenctl swarm join-token worker`"
