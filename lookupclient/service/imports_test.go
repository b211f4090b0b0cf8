package service_test

import (
	"os/exec"
	"strings"
	"testing"
)

func TestImports_NoServerOrTests(t *testing.T) {
	imports, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, heavy := range []string{"hashicorp", "\ntesting\n"} {
		if strings.Contains(string(imports), heavy) {
			t.Errorf("every service links %q", heavy)
		}
	}
}
