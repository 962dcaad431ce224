package api

import "strings"

// Limits of TaskStatus.image_command, which managers keep for every task.
const (
	imageCommandWordsMax = 16
	imageCommandBytesMax = 256
)

// CutCommand returns a copy of words, cut to fit TaskStatus.image_command. If words are missing or
// shortened, the last word is "...". Cutting the result again does not change it.
func CutCommand(words []string) (cut []string) {
	const more = "..."
	room := imageCommandBytesMax
	for i, word := range words {
		if word == more && i == len(words)-1 || i == imageCommandWordsMax {
			return append(cut, more)
		}
		if word = strings.ToValidUTF8(word, "?"); len(word) > room {
			return append(cut, strings.Clone(strings.ToValidUTF8(word[:room], "")), more)
		}
		cut, room = append(cut, word), room-len(word)
	}
	return cut
}
