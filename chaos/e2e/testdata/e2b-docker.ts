// Builds a template that holds a pulled image, and runs a Compose project in it.
//
//   node e2b-docker.ts REGISTRY PROJECT_TAR
import assert from 'node:assert/strict'
import { openAsBlob } from 'node:fs'
import { Sandbox, Template } from 'e2b'

const [registry = '', project = ''] = process.argv.slice(2)
const timeoutMs = 5 * 60_000

const template = Template()
  .fromImage('docker:local')
  .setEnvs({ HOLDFAST_DOCKER: '1' })
  .runCmd(`docker pull ${registry}/busybox:1`, { user: 'root' })
await Template.build(template, 'compose', { cpuCount: 2, memoryMB: 2048, onBuildLogs: (entry) => console.error(entry.message) })

const sandbox = await Sandbox.create('compose', { timeoutMs })
const run = async (command: string): Promise<string> => (await sandbox.commands.run(command, { timeoutMs })).stdout
assert.equal(await run('docker images --format {{.Repository}}'), `${registry}/busybox\n`)
await sandbox.files.write('project.tar', await openAsBlob(project))
await run('tar -xf project.tar && docker-compose up -d')
assert.equal(await run('sh test.sh'), 'built\nPONG\n1\n')
await sandbox.pause()
await sandbox.connect({ timeoutMs })
assert.equal(await run('sh test.sh'), 'built\nPONG\n2\n')
await sandbox.kill()
