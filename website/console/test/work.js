// Files in the editor, and the buttons of a job.
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { api, button, confirm, follow, image, open, press, runJob, running, see, until } from './harness.js';
import { visit } from './views.js';

const compose = `name: shop
services:
  api:
    image: ${image}
    command: sh -c 'trap exit TERM; sleep 9999 & wait'
    env_file: api.env
    expose: ["8080"]
    depends_on: [db]
  db:
    image: ${image}
    command: sh -c 'trap exit TERM; sleep 9999 & wait'
    volumes: ["orders:/data"]
volumes:
  orders:
`;

async function applyFiles() {
  await api('/v1/namespace', { Name: 'team' });
  const page = await open('/run?from=files&namespace=team');
  const upload = (name, buffer) => page.locator('input[multiple]').setInputFiles({ name, mimeType: 'text/plain', buffer });
  await upload('compose.yaml', Buffer.from(`\ufeff${compose.replaceAll('\n', '\r\n')}`, 'utf16le')); // as Notepad can save it
  await see(page.locator('[aria-live=polite]'), /api\.env/);
  assert.ok(await button(page, 'Apply').isDisabled());
  await upload('api.env', Buffer.from('MODE=test\nAPI_TOKEN=first\n'));
  await press(page, 'Apply');
  await page.waitForURL('**/ui/apps/shop@team');
  await page.getByRole('link', { name: /^api running.* uses db$/ }).waitFor();
  await page.getByRole('link', { name: /^db running.* uses \/data$/ }).waitFor();

  await page.getByRole('link', { name: /^api running/ }).click();
  await page.getByRole('heading', { name: 'api', level: 1 }).waitFor();
  await follow(page, 'Edit');
  await see(page, 'Nothing would change');
  await visit(page, '/run?from=files');
  await see(page, 'Start from'); // and not the files again, in another namespace
}

// A browser has six HTTP connections to a host for all of them.
async function manyWindows() {
  const first = await open('/apps/hello@default/logs');
  for (let i = 0; i < 3; i++) {
    const page = await first.context().newPage();
    await page.goto(first.url());
    await see(page.getByRole('log'), 'tick');
  }
  await follow(first, 'Releases');
  await follow(first, 'Compare versions');
  await see(first, 'The first version');
}

async function restartStopAndStart() {
  const page = await open('/jobs/picky@default');
  const before = (await running('picky'))[0];
  await press(page, 'Restart');
  await confirm(page, 'Restart');
  await see(page, 'Restarted picky.');
  assert.equal((await running('picky'))[0].Restarts, before.Restarts + 1);
  await press(page, 'Stop');
  await confirm(page, 'Stop');
  await see(page, /^stopped$/);
  await press(page, 'Start');
  await until('a new instance runs', async () => (await running('picky')).some((instance) => instance.ID !== before.ID));
}

async function dispatch() {
  await runJob(`job "greet" {
    type = "batch"
    parameterized { meta_required = ["who"] }
    group "g" {
      task "t" {
        driver = "docker"
        config {
          image = "${image}"
          args  = ["sh", "-c", "echo hello $NOMAD_META_who; trap exit TERM; sleep 9999 & wait"]
        }
      }
    }
  }`);
  const page = await open('/jobs/greet@default');
  await press(page, 'Dispatch');
  await page.getByLabel('who').fill('Zoë');
  await confirm(page, 'Dispatch');
  await see(page, /^1 running/);
  const [launch] = await api('/v1/standing/jobs?parent=greet');
  // Nomad's command line does not escape the slash in the id of a launch.
  await page.goto(new URL(`/ui/jobs/${launch.ID}@default/logs`, page.url()).href);
  await see(page.getByRole('log'), 'hello Zoë');
}

export function work() {
  it('applies an uploaded Compose project, and draws it', applyFiles);
  it('works in several windows that follow logs', manyWindows);
  it('restarts, stops and starts a job', restartStopAndStart);
  it('dispatches a job', dispatch);
}
