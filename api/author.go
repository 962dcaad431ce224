package api

// LocalAuthor is the author of a record that no operator has created, such as one from a manager's
// socket.
const LocalAuthor = "local"

// Author returns the value that the actor leaves in Service.author and Secret.author.
func (a *Actor) Author() string {
	if a.GetKind() == "operator" {
		return a.GetId()
	}
	return LocalAuthor
}

// OtherOperator reports whether the author of a record is known to be an operator other than the
// one with the ID. The ID is empty for a user at a socket.
func OtherOperator(author, operatorID string) bool {
	return author != "" && author != LocalAuthor && author != operatorID
}
