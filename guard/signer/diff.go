package signer

// row is one line of a comparison. Rows with the same key count as unchanged, so that a new item in
// a list does not mark all later items.
type row struct{ key, text string }

func plainRow(text string) row { return row{text, text} }

// cellsMax bounds the table of diff. Above it, all old rows give way to all new rows.
const cellsMax = 4 << 20

// diff returns the rows of both lists behind a mark: "-" for removed, "+" for added and " " for
// unchanged. The unchanged rows are a longest common subsequence.
func diff(old, next []row) (lines []string) {
	for len(old) > 0 && len(next) > 0 && old[0].key == next[0].key {
		lines, old, next = append(lines, "  "+next[0].text), old[1:], next[1:]
	}
	// common[i*width+j] is the length of that subsequence for old[i:] and next[j:].
	var common []int32
	width := len(next) + 1
	if len(old) < cellsMax/width {
		common = make([]int32, (len(old)+1)*width)
		for i := len(old) - 1; i >= 0; i-- {
			for j := len(next) - 1; j >= 0; j-- {
				if at := i*width + j; old[i].key == next[j].key {
					common[at] = common[at+width+1] + 1
				} else {
					common[at] = max(common[at+width], common[at+1])
				}
			}
		}
	}
	for i, j := 0, 0; i < len(old) || j < len(next); {
		switch at := i*width + j; {
		case i < len(old) && j < len(next) && old[i].key == next[j].key:
			lines, i, j = append(lines, "  "+next[j].text), i+1, j+1
		case i < len(old) && (j == len(next) || common == nil || common[at+width] >= common[at+1]):
			lines, i = append(lines, "- "+old[i].text), i+1
		default:
			lines, j = append(lines, "+ "+next[j].text), j+1
		}
	}
	return lines
}
