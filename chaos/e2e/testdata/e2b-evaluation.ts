// Uses E2B's SDK as the harness of an evaluation does. The argument selects a part.
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { mkdir, mkdtemp, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { ALL_TRAFFIC, FileType, Sandbox, Template, waitForPort } from 'e2b'

const { REPOSITORY: repository = '', OTHER_HOST: otherHost = '' } = process.env
const taskCount = 20
const concurrency = 8
const uploadBatch = 20

interface Task {
  name: string
  dockerfile: string
  /** Prints `want` if the image is as Docker or E2B would build it. */
  check: string
  want: string
}

const kinds: [steps: string, check: string, want: string][] = [
  ['WORKDIR /app\nCOPY data /app/data', 'pwd; stat -c %U . data/seed', '/app root root'],
  ['RUN apt-get update && apt-get install -y file', 'file -b /bin', 'symbolic link to usr/bin'],
  ['USER agent\nWORKDIR /srv/project\nCOPY data .\nRUN touch made', 'stat -c %U . seed made ~agent', 'agent agent agent agent'],
  ['COPY --chown=daemon:daemon data /opt/data\nENV PATH=/opt/bin:$PATH', 'stat -c %U:%G /opt/data/seed; echo ${PATH%%:*}', 'daemon:daemon /opt/bin'],
  ['ENV APP=/srv/app A=$HOME/a\nWORKDIR $APP\nUSER user\nENV B=${HOME}/b', 'pwd; echo $A $B', '/srv/app /root/a /home/user/b'],
  ['RUN rm -r /usr/share/doc && mkdir /usr/share/doc && echo replaced >/etc/issue', 'ls /usr/share/doc; cat /etc/issue', 'replaced'],
]

function makeTask(index: number): Task {
  const [steps, check, want] = kinds[index % kinds.length]
  return { name: `task-${index}`, dockerfile: `FROM tools:local\nRUN echo ${index} >/etc/task\n${steps}\n`, check: `cat /etc/task; ${check}`, want: `${index} ${want}` }
}

async function run(sandbox: Sandbox, command: string, user?: string): Promise<string> {
  const handle = await sandbox.commands.run(command, { background: true, user, timeoutMs: 300_000 })
  try {
    return (await handle.wait()).stdout.trim().split(/\s+/).join(' ')
  } catch (cause) {
    throw new Error(`${command.slice(0, 200)}: ${handle.stderr}`, { cause })
  }
}

/** Returns the template's name, and the build's log if there was one. */
async function ensureTemplate(task: Task): Promise<[string, string]> {
  const name = `${task.name}__${createHash('sha256').update(task.dockerfile).digest('hex').slice(0, 8)}`
  if (await Template.exists(name)) return [name, '']
  const fileContextPath = await mkdtemp(`${tmpdir()}/context-`)
  await mkdir(`${fileContextPath}/data`)
  await writeFile(`${fileContextPath}/data/seed`, task.name)
  let log = ''
  const template = Template({ fileContextPath }).fromDockerfile(task.dockerfile)
  try {
    await Template.build(template, name, { cpuCount: 1, memoryMB: 512, onBuildLogs: (entry) => void (log += `${entry.message}\n`) })
  } catch (cause) {
    throw new Error(log, { cause })
  }
  return [name, log]
}

async function driveTmux(sandbox: Sandbox, user: string): Promise<void> {
  await run(sandbox, `TERM=xterm-256color script -qec "tmux new-session -x 160 -y 40 -d -s ${user} 'bash --login'" /dev/null`, user)
  await run(sandbox, `tmux send-keys -t ${user} 'echo "I am $(id -un)"; tmux wait -S done' Enter`, user)
  await run(sandbox, 'timeout 120 tmux wait done', user)
  await run(sandbox, `until tmux capture-pane -p -t ${user} | grep 'I am [a-z]'; do sleep 0.1; done | grep 'I am ${user}'`, user)
}

async function download(sandbox: Sandbox, dir: string): Promise<Record<string, string>> {
  const files: Record<string, string> = {}
  for (const entry of await sandbox.files.list(dir)) {
    if (entry.type === FileType.DIR) Object.assign(files, await download(sandbox, entry.path))
    else files[entry.path] = `${entry.owner} ${await sandbox.files.read(entry.path)}`
  }
  return files
}

async function reaches(sandbox: Sandbox, host: string): Promise<boolean> {
  return (await run(sandbox, `curl -fs -o /dev/null -m 60 http://${host}/ && echo yes || echo no`)) === 'yes'
}

async function runTrial(task: Task): Promise<string> {
  const [template, log] = await ensureTemplate(task)
  const sandbox = await Sandbox.create(template, { timeoutMs: 86_400_000, metadata: { task: task.name } })
  try {
    assert.equal(await run(sandbox, task.check, 'root'), task.want)
    assert.equal(await run(sandbox, 'sudo -n id -un; stat -c %U ~ ~/.bashrc; touch /code/a /usr/local/bin/a', 'user'), 'root user user')

    const tests = Array.from({ length: 45 }, (_, i) => ({ path: `/tests/cases/${i % 3}/${i}`, data: `${i}\n` }))
    tests.push({ path: '/tests/test.sh', data: 'cat /tests/cases/*/* | wc -l >/logs/verifier/count; id -un >/logs/reward.txt' })
    for (let i = 0; i < tests.length; i += uploadBatch) await sandbox.files.write(tests.slice(i, i + uploadBatch))

    for (const user of ['root', 'user']) await driveTmux(sandbox, user)

    assert.deepEqual([await reaches(sandbox, repository), await reaches(sandbox, otherHost)], [true, false])
    await sandbox.updateNetwork({ allowOut: [otherHost], denyOut: [ALL_TRAFFIC] })
    assert.deepEqual([await reaches(sandbox, repository), await reaches(sandbox, otherHost)], [false, true])

    await run(sandbox, 'mkdir -p /logs/verifier && bash /tests/test.sh && chown daemon /logs/reward.txt', 'root')
    assert.deepEqual(await download(sandbox, '/logs'), { '/logs/reward.txt': 'daemon root\n', '/logs/verifier/count': 'root 45\n' })
  } finally {
    await sandbox.kill()
  }
  return log
}

async function suite(): Promise<void> {
  // The first task has two attempts, which both find its template missing.
  const pending = [0, ...Array(taskCount).keys()].map(makeTask)
  const logs: string[] = []
  const work = async (): Promise<void> => {
    for (let task = pending.shift(); task; task = pending.shift()) logs.push(await runTrial(task))
  }
  await Promise.all(Array.from({ length: concurrency }, work))
  assert.ok(logs.some((log) => log.includes('Queued behind')))
  assert.equal(logs.filter((log) => log.includes('shares this run')).length, 2)
  assert.equal(await runTrial(makeTask(1)), '')
}

/** Checks what agents' tools need, on the runtime of the template base. */
async function tools(): Promise<void> {
  const server = `perl -MIO::Socket::INET -e 'sleep 1; $s = IO::Socket::INET->new(Listen => 1, LocalPort => 8000); sleep'`
  await Template.build(Template().fromImage('tools:local').setStartCmd(server, waitForPort(8000)), 'server')
  const sandbox = await Sandbox.create('server')
  assert.equal(await run(sandbox, '! command -v ss && : </dev/tcp/127.0.0.1/8000 && echo open'), 'open')
  for (const user of ['root', 'user']) await driveTmux(sandbox, user)
  assert.equal(await run(sandbox, `echo '${'x'.repeat(127 << 10)}' | wc -c`), String((127 << 10) + 1))
  await run(sandbox, 'rm /bin/bash', 'root')
  assert.equal(await run(sandbox, 'echo $0'), '/bin/sh')
  await sandbox.kill()
}

async function native(): Promise<void> {
  await tools()
  const sandbox = await Sandbox.create('server')
  await run(sandbox, `mkdir /tmp/new && perl -e 'rename "/tmp/new", "/opt/new" or die $!'`)
  await sandbox.kill()
}

const parts: Record<string, () => Promise<void>> = { suite, tools, native }
await parts[process.argv[2]]()
