package atoll

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const readmeProgram = `package main
import ("context"; "crypto/rand"; "crypto/sha256"; "errors"; "fmt"; "os"; "slices"; "strings"; "time"; atoll "atoll.example/source/clients/go")
func check(err error) { if err != nil { panic(err) } }
func examples(ctx context.Context) { %s }
%s`

func inReadme(t *testing.T, pattern string) (found []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(must(os.ReadFile("README.md"))(t), -1) {
		found = append(found, string(match[1]))
	}
	return found
}

// buildWithReadme builds a main file and the README's code in a module outside the repository.
func buildWithReadme(t *testing.T, c *cluster, main []byte) *exec.Cmd {
	var statements, declarations string
	for _, block := range inReadme(t, "(?s)```go\n(.*?)```") {
		// TestReadmeFixture and tests/applications run these.
		if strings.Contains(block, "testing.T") || strings.Contains(block, "atollotel") {
			continue
		}
		if strings.Contains(block, "\nfunc ") {
			declarations += block
		} else {
			statements += block
		}
	}
	statements = strings.Replace(statements, "atoll.Config{", "atoll.Config{Timeout: time.Minute,", 1)
	for i := range 3 {
		endpoint := c.config.Endpoints[i%len(c.config.Endpoints)]
		statements = strings.ReplaceAll(statements, fmt.Sprint("https://127.0.0.1:", 7700+100*i), endpoint)
	}
	module := t.TempDir()
	check(t, os.WriteFile(filepath.Join(module, "readme.go"), fmt.Appendf(nil, readmeProgram, statements, declarations), 0o600))
	check(t, os.WriteFile(filepath.Join(module, "main.go"), main, 0o600))
	build := command(t, module, "sh", "-ec", "go mod init shop\n"+inReadme(t, "(?s)```sh\n(.*?)```")[0]+"go build -race")
	build.Env = append(build.Env, "ATOLL="+must(filepath.Abs("../.."))(t))
	check(t, build.Run())
	program := command(t, c.folder, filepath.Join(module, "shop"), c.config.Endpoints...)
	program.Env = append(program.Env, "ATOLL_API_KEY="+c.config.APIKey)
	return program
}

func testReadme(t *testing.T, c *cluster) {
	for bucket, property := range map[string]string{"sessions": `"delete_wins":true`, "products": `"feed_s":86400`} {
		c.setBucket(t, bucket, inReadme(t, "`atoll bucket set "+bucket+" (.*?)`")[0], property)
	}
	c.setBucket(t, "followed", "--feed-s 600", `"feed_s":600`)
	program := buildWithReadme(t, c, must(os.ReadFile("testdata/readme.go"))(t))
	for page, err := range connect(t, c.config).Bucket("followed").Feed(t.Context(), "") {
		program.Env = append(program.Env, "EXPIRED_CURSOR="+must(page, err)(t).Cursor)
		break
	}
	// A change of feed_s expires the cursor.
	c.setBucket(t, "followed", "--feed-s 700", `"feed_s":700`)
	equal(t, string(must(program.Output())(t)), strings.Join(inReadme(t, `fmt\.Println.* // (.*\n)`), ""))
}

func testShopCountsOrdersOnce(t *testing.T, c *cluster) {
	skipUnlessNightly(t)
	shop := buildWithReadme(t, c, must(os.ReadFile("testdata/shop.go"))(t))
	input, output := must(shop.StdinPipe())(t), bufio.NewScanner(must(shop.StdoutPipe())(t))
	check(t, shop.Start())
	// Each fault begins while customers are shopping. In the second, a single host is left for a while.
	for _, faults := range [][]string{{"stop 2 --kill"}, {"pause 3", "start 2"}, {"resume 3"}} {
		fmt.Fprintln(input)
		for _, fault := range faults {
			c.atoll(t, "dev "+fault)
		}
		equal(t, output.Scan(), true)
	}
	input.Close()
	check(t, shop.Wait())
}

const fixtureTest = `package shop
import ("fmt"; "net/http"; "os"; "os/exec"; "syscall"; "testing"; "time"; atoll "atoll.example/source/clients/go")
func check(err error) { if err != nil { panic(err) } }
func TestShop(t *testing.T) {
	var url string
	t.Run("put", func(t *testing.T) {
		url = startAtoll(t)
		client, err := atoll.New(atoll.Config{Endpoints: []string{url}, Timeout: time.Minute})
		check(err)
		_, err = client.Bucket("b").Put(t.Context(), "k", "v")
		check(err)
	})
	if _, err := http.Get(url); err == nil { t.Error("the cluster still runs") }
}
`

func TestReadmeFixture(t *testing.T) {
	t.Parallel()
	folder := filepath.Dir(atollBinary(t))
	file := filepath.Join(t.TempDir(), "shop_test.go")
	fixture := inReadme(t, "(?s)```go\n(// startAtoll.*?)```")[0]
	check(t, os.WriteFile(file, []byte(fixtureTest+fixture), 0o600))
	test := command(t, ".", "go", "test", "-race", "-vet", "off", "-count", "1", file)
	test.Env = append(test.Env, "PATH="+folder+":"+os.Getenv("PATH"))
	if output, err := test.Output(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
}

// TestExamples runs a copy of example_test.go on a cluster. There, "Prints:" becomes "Output:", which `go test` checks.
func TestExamples(t *testing.T) {
	t.Parallel()
	c := startCluster(t, []int{0}, "--hosts", "1")
	c.setBucket(t, "sessions", "--delete-wins", `"delete_wins":true`)
	c.setBucket(t, "products", "--feed-s 1d", `"feed_s":86400`)
	source := strings.NewReplacer(
		"// Prints:", "// Output:",
		"http://127.0.0.1:7700", c.config.Endpoints[0],
		"atoll.Config{", "atoll.Config{Timeout: time.Minute,",
	).Replace(string(must(os.ReadFile("example_test.go"))(t)))
	equal(t, strings.Count(source, "// Output:"), strings.Count(source, "\nfunc Example"))
	file := filepath.Join(t.TempDir(), "example_test.go")
	check(t, os.WriteFile(file, []byte(source), 0o600))
	if output, err := command(t, ".", "go", "test", "-race", "-vet", "off", "-count", "1", file).Output(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
}
