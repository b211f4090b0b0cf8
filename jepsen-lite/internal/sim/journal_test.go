package sim

import (
	"fmt"
	"strings"
	"testing"
)

// A run that sends messages forever panics at the first message over the limit.
func TestJournal_PanicsAtMessageLimit(t *testing.T) {
	j := newJournal()
	j.messages = maxMessages - 1
	j.recordMessage("s1", "s2", 10)
	defer func() {
		if why := recover(); why == nil || !strings.Contains(fmt.Sprint(why), "exceeded") {
			t.Errorf("after more than %d messages: recovered %v, want a panic about the limit", maxMessages, why)
		}
	}()
	j.recordMessage("s1", "s2", 10)
}
