//go:build interop

//interop:apt default-jdk-headless
//interop:conda dotnet-sdk ray-core

package e2e

import (
	"os"
	"os/exec"
	"testing"
)

// Each of these keeps 256 MiB alive, and allocates eight times as much.
const (
	churnGo = `package main
func main() {
	live := make([][]byte, 4096)
	for i := range 32768 {
		b := make([]byte, 65536)
		for j := 0; j < len(b); j += 4096 { b[j] = 1 }
		live[i%len(live)] = b
	}
	println("fits")
}`
	churnJava = `echo 'class Churn { public static void main(String[] args) {
		var live = new byte[4096][];
		for (int i = 0; i < 32768; i++) live[i % live.length] = new byte[65536];
		System.out.println("fits");
	} }' >Churn.java; javac Churn.java; java Churn`
	churnDotNet = `export DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1; root=$CONDA/dotnet-sdk/lib/dotnet; runtime=$(echo $root/shared/Microsoft.NETCore.App/*)
	echo 'var live = new byte[4096][];
		for (int i = 0; i < 32768; i++) System.Array.Fill(live[i % live.Length] = new byte[65536], (byte)1);
		System.Console.WriteLine(System.GC.GetGCMemoryInfo().TotalAvailableMemoryBytes <= 512 << 20 ? "fits" : "plans for more");' >churn.cs
	$root/dotnet exec $root/sdk/*/Roslyn/bincore/csc.dll -nologo -r:$runtime/System.Private.CoreLib.dll -r:$runtime/System.Runtime.dll -r:$runtime/System.Console.dll churn.cs
	echo '{"runtimeOptions": {"framework": {"name": "Microsoft.NETCore.App", "version": "'${runtime##*/}'"}}}' >churn.runtimeconfig.json
	$root/dotnet churn.exe`
)

// planRay wants Ray to find most of its 2 GiB free, whatever the host uses, and to plan for no more.
const planRay = `$CONDA/ray-core/bin/python -c 'import ray
ray.init()
plan = ray.cluster_resources()
planned = plan["memory"] + plan["object_store_memory"]
size = ray.get(ray.remote(lambda b: len(b)).remote(ray.put(bytes(100 << 20))))
print("fits" if 1 << 30 < planned < 2 << 30 and size == 100 << 20 else plan)'`

func TestInteropRuntimesStayWithinMemory(t *testing.T) {
	h := startProgramHost(t)
	h.ok(os.WriteFile(h.dir+"/churn.go", []byte(churnGo), 0o644))
	build := exec.CommandContext(t.Context(), "go", "build", "-o", h.dir+"/churn", h.dir+"/churn.go")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for name, c := range map[string]struct {
		script string
		flags  []string
	}{
		"Go":   {"/work/churn", []string{"--input", "churn"}},
		"Java": {churnJava, nil},
		".NET": {churnDotNet, nil},
		"Ray":  {planRay, []string{"--memory", "2GiB", "--timeout", "3m"}},
	} {
		for _, runtime := range []string{"native", "gvisor"} {
			t.Run(name+"/"+runtime, func(t *testing.T) {
				out, err := h.inTask(t, runtime, c.script, c.flags...)
				if err != nil {
					t.Errorf("%v: %s", err, out)
				}
				h.in(t).contains(out, "fits\n")
			})
		}
	}
}
