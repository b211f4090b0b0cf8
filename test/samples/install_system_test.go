//go:build system && linux

package samples

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
)

// This file checks that the manual installs the commit that it describes. That commit is the branch main of
// a local repository, which git takes for berth's.

const berthModule = "github.com/berth/berth"

// installingPages are the pages from which a new reader installs berth.
var installingPages = []string{"README.md", "docs/install.md", "docs/tutorial.md", "docs/agent-tutorial.md"}

var (
	// releaseSection matches the only part of those pages that names another commit, together with its manual.
	releaseSection = regexp.MustCompile(`(?s)\n## A release\n.*?\n## `)
	gitURLBlock    = regexp.MustCompile("(?s)\n## From a git URL\n.*?```sh\n(.*?)```")
	cloneCommand   = regexp.MustCompile(`(?m)^git clone .*`)
	libraryCommand = regexp.MustCompile(`(?m)^go get .*`)
	// namedRevision matches a revision in a command of Go or of git.
	namedRevision = regexp.MustCompile(`(?:` + berthModule + `\S*@|git (?:checkout|switch) |git clone .*(?:-b|--branch) )([\w.+-]*\w)`)
)

// addedJob continues the README's program, with the calls of docs/jobs.md.
const addedJob = `
	lookupclient.HandleJob(counters, "add", func(_ context.Context, job *lookupclient.Job[int, int]) (lookupclient.Change[int], error) {
		return func(n *int, key *lookupclient.Key) error {
			*n += job.Args
			return key.Schedule("add", lookupclient.JobOptions{Args: 1})
		}, nil
	})
`

// reader is a user who has told git and Go where berth is, as docs/install.md says.
type reader struct {
	t     *testing.T
	dir   string // has the reader's git settings, module cache and projects
	setup string // the page's commands
	env   []string
}

func newReader(t *testing.T, installPage string) *reader {
	r := &reader{t: t, dir: t.TempDir()}
	repository := filepath.Join(r.dir, "mirror.git")
	commit := run(t, "git", "rev-parse", "HEAD")
	run(t, "git", "clone", "--quiet", "--bare", "--shared", proctest.RepoPath("."), repository)
	run(t, "git", "-C", repository, "update-ref", "refs/heads/main", commit)
	run(t, "git", "-C", repository, "symbolic-ref", "HEAD", "refs/heads/main")

	block := gitURLBlock.FindStringSubmatch(installPage)
	if block == nil || !strings.Contains(block[1], "GIT_URL") {
		t.Fatal("docs/install.md has no commands for a git URL")
	}
	r.setup = strings.ReplaceAll(block[1], "GIT_URL", "file://"+repository)

	// The other modules come from this machine's cache, and the reader's own cache gets berth.
	run(t, "go", "-C", proctest.RepoPath("examples/quickstart"), "mod", "download")
	r.env = append(os.Environ(),
		"GIT_CONFIG_GLOBAL="+filepath.Join(r.dir, "gitconfig"), "GIT_ALLOW_PROTOCOL=file",
		"GOPROXY=file://"+filepath.Join(run(t, "go", "env", "GOMODCACHE"), "cache/download"), "GOSUMDB=off",
		"GOMODCACHE="+filepath.Join(r.dir, "modules"))
	t.Cleanup(func() { r.enter("go clean -modcache") }) // its files are read-only
	return r
}

// enter runs commands in the reader's directory, and returns their standard output.
func (r *reader) enter(commands string) string {
	r.t.Helper()
	bash := exec.Command("bash", "-ec", r.setup+commands)
	bash.Dir, bash.Env = r.dir, r.env
	return outputOf(r.t, bash)
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	return outputOf(t, exec.Command(program, args...))
}

func outputOf(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// It does not compile the binary again: TestInstall_GoInstall of deploy/tools/deploytest does that.
func TestInstall_FromGitURL(t *testing.T) {
	t.Parallel()
	pages := readFiles(t, installingPages...)
	r := newReader(t, pages["docs/install.md"])
	described := run(t, "git", "rev-parse", "HEAD")

	if got := r.enter(commandIn(t, pages["README.md"], cloneCommand) + "\ngit rev-parse HEAD"); got != described {
		t.Errorf("the README clones commit %s, and describes %s", got, described)
	}
	for name, page := range pages {
		for _, match := range namedRevision.FindAllStringSubmatch(releaseSection.ReplaceAllString(page, "\n## "), -1) {
			if got := r.enter("git -C berth rev-parse --verify " + match[1] + "^{commit}"); got != described {
				t.Errorf("%s has %q, which installs commit %s, and describes %s", name, match[0], got, described)
			}
		}
	}

	// The counter's go.mod has only its database driver.
	r.enter("mkdir counter && cd counter && cp ../berth/examples/quickstart/{go.mod,go.sum,counter/main.go} .\n" +
		"go mod edit -module example.com/counter\n" + commandIn(t, pages["README.md"], libraryCommand))
	project := filepath.Join(r.dir, "counter")
	addJob(t, filepath.Join(project, "main.go"))

	// Go's build cache depends on a package's directory. So the build takes only berth from the reader's
	// module cache, and need not compile the other modules again.
	fetched := r.enter("cd counter && go list -m -f '{{.Dir}}' " + berthModule)
	run(t, "go", "-C", project, "mod", "edit", "-replace", berthModule+"="+fetched)
	run(t, "go", "-C", project, "build", "-o", os.DevNull, ".")
}

func commandIn(t *testing.T, page string, pattern *regexp.Regexp) string {
	t.Helper()
	command := pattern.FindString(page)
	if command == "" {
		t.Fatalf("the page has no command like %s", pattern)
	}
	return command
}

func addJob(t *testing.T, path string) {
	const next = "\ts := service.Service{"
	source, err := os.ReadFile(path)
	if err != nil || !strings.Contains(string(source), next) {
		t.Fatalf("the README's program lacks %q: %v", next, err)
	}
	if err := os.WriteFile(path, []byte(strings.Replace(string(source), next, addedJob+next, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
}
