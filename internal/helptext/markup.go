package helptext

import "strings"

// Block is a paragraph, a table or a command. Exactly one of its fields is set.
type Block struct {
	Prose   string
	Rows    []Row
	Command string
}

// Row is a row of a table. Term is empty if the row has only one column.
type Row struct{ Term, Text string }

// Blocks parses a text in the markup of Long that has no titles. Pure.
func Blocks(text string) (blocks []Block) {
	// the block that the next line can continue, and the indent of its rows
	open, depth := &Block{}, 0
	begin := func(b Block) { blocks = append(blocks, b); open = &blocks[len(blocks)-1] }
	for line := range strings.Lines(text) {
		words, indent := strings.TrimSpace(line), len(line)-len(strings.TrimLeft(line, " "))
		switch {
		case words == "":
			open = &Block{}
		case line[0] == '\t':
			begin(Block{Command: words})
		case indent == 0 && open.Prose == "":
			begin(Block{Prose: words})
		case indent == 0:
			open.Prose += " " + words
		case open.Rows != nil && indent > depth:
			open.Rows[len(open.Rows)-1].Text += " " + words
		default:
			if open.Rows == nil {
				begin(Block{})
			}
			row := Row{Text: words}
			if term, text, ok := strings.Cut(words, "  "); ok {
				row = Row{term, strings.TrimSpace(text)}
			}
			open.Rows, depth = append(open.Rows, row), indent
		}
	}
	return blocks
}
