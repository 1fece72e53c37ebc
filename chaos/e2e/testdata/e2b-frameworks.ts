// Runs agent frameworks with their defaults. The argument selects one.
import assert from 'node:assert/strict'
import { mkdtemp, mkdir, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { Sandbox as Interpreter } from '@e2b/code-interpreter'
import { Sandbox, Template, waitForFile } from 'e2b'

async function openai(): Promise<void> {
  const { Runner, setTracingDisabled } = await import('@openai/agents')
  const { Manifest, SandboxAgent, file, shell } = await import('@openai/agents/sandbox')
  const { ScriptedModel, assistantMessage, functionCall } = await import('@openai/agents/testing')
  const { E2BSandboxClient } = await import('@openai/agents-extensions/sandbox/e2b')
  setTracingDisabled(true)
  const defaultManifest = new Manifest({ entries: { 'numbers.txt': file({ content: '6 7' }) } })
  const cmd = `python -c 'a, b = open("numbers.txt").read().split(); print(int(a) * int(b))' | tee product.txt; echo "$(whoami) in $PWD"`
  const model = new ScriptedModel([
    [functionCall('exec_command', { cmd }, { callId: 'one' })],
    [functionCall('exec_command', { cmd: 'echo "read $(cat product.txt)"' }, { callId: 'two' })],
    [assistantMessage('done')],
  ])
  const agent = new SandboxAgent({ name: 'calculator', model, defaultManifest, capabilities: [shell()] })
  const result = await new Runner({ tracingDisabled: true }).run(agent, 'Multiply the numbers.', { sandbox: { client: new E2BSandboxClient() } })
  assert.equal(result.finalOutput, 'done')
  assert.match(JSON.stringify(model.lastCall?.request.input), /42\\nuser in \/workspace.*read 42/)
  assert.deepEqual(await Sandbox.list().nextItems(), [])
}

async function mastra(): Promise<void> {
  const { E2BSandbox } = await import('@mastra/e2b')
  const sandbox = new E2BSandbox()
  await sandbox.start()
  const result = await sandbox.executeCommand?.('sh', ['-c', 'whoami; s3fs --version'])
  assert.match(result?.stdout ?? '', /^user\nAmazon Simple Storage Service File System/)
  await sandbox.destroy()
}

async function pip(): Promise<void> {
  for (const envs of [{}, { HOLDFAST_PLAIN_PYTHON: '1' }] as Record<string, string>[]) {
    const s = await Interpreter.create({ envs })
    const installed = await s.runCode('!pip install fruit')
    assert.match(installed.logs.stdout.join(''), /Successfully installed fruit/)
    const run = await s.runCode('import fruit, matplotlib.pyplot as plt\nplt.bar(fruit.names, [1, 2]); plt.show()')
    assert.ok(run.results.some((result) => result.png), run.error?.traceback)
    await s.kill()
  }
}

async function build(): Promise<void> {
  const fileContextPath = await mkdtemp(`${tmpdir()}/context-`)
  await mkdir(`${fileContextPath}/bin`)
  await writeFile(`${fileContextPath}/bin/greet`, '#!/bin/sh\necho "$GREETING"\n', { mode: 0o755 })
  await writeFile(`${fileContextPath}/note.txt`, 'note')
  const template = Template({ fileContextPath })
    .fromTemplate('base')
    .copy('bin', '/opt/app/bin')
    .copy('note.txt', 'renamed.txt')
    .setEnvs({ PATH: '/opt/app/bin:$PATH', GREETING: 'hello' })
    .runCmd('greet > greeting.txt; cat greeting.txt')
    .setStartCmd('greet > /dev/shm/up; sleep infinity', waitForFile('/dev/shm/up'))
  const logs: string[][] = [[], []]
  for (const log of logs) await Template.build(template, 'My_App', { tags: ['v1'], onBuildLogs: (entry) => void log.push(entry.message) })
  assert.deepEqual(logs.map((log) => log.includes('hello')), [true, false])
  const s = await Sandbox.create('My_App:v1')
  assert.equal((await s.commands.run('cat renamed.txt greeting.txt; greet; whoami')).stdout, 'notehello\nhello\nuser\n')
  assert.equal((await s.commands.run('whoami; apt-get update >/dev/null', { user: 'root' })).stdout, 'root\n')
  await s.kill()
  await assert.rejects(Template.build(Template().fromTemplate('base').runCmd('exit 3'), 'broken'), { name: 'BuildError', message: /exit code 3/ })
}

const parts: Record<string, () => Promise<void>> = { openai, mastra, pip, build }
await parts[process.argv[2]]()
