package compose

import "strings"

// Conceal rewrites another package's message about a field, which is named as for Locate. Where the
// message quotes a whole value that depends on a variable, the result quotes the text of the file,
// such as "${USER}". A message that has only a part of the value, or no quotes, stays as it is.
func (o Origin) Conceal(field, message string) string {
	return conceal(o.nearest(field), message)
}

func conceal(n *node, message string) string {
	if n == nil {
		return message
	}
	if n.variable && n.text != "" {
		message = strings.ReplaceAll(message, quote(n.text), quote(n.written))
	}
	for _, item := range n.items {
		message = conceal(item, message)
	}
	for _, value := range n.entries() {
		message = conceal(value, message)
	}
	return message
}
