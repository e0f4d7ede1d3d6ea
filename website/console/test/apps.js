// The everyday changes to an app, made in forms by a teammate who was invited as a developer.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync } from 'node:fs';
import { it } from 'node:test';
import {
  agent,
  api,
  confirm,
  fill,
  find,
  follow,
  image,
  isLive,
  newPage,
  open,
  press,
  running,
  see,
  serves,
  steppeUI,
  submit,
  until,
} from './harness.js';
import { assertPlainWords, visit } from './views.js';

const server = `sh -c 'test "$MODE" = bad && echo no such mode && exit 1; echo "$MODE $KEY" >/index.html; httpd -h /; trap exit TERM; sleep 9999 & wait'`;
const secret = 'correct-horse "${a}" {{b}}\nsecond line';
let developer;

const released = (app) => until(`${app} is live`, async () => (await api(`/v1/app/${app}/releases`))[0].Status === 'live');

async function invite(owner, role) {
  await find(owner, 'invite', 'Add a teammate');
  await fill(owner.getByRole('dialog'), { Name: `Our ${role}` });
  await owner.getByRole('radio', { name: role }).check();
  await press(owner, 'Make the link');
  const link = await owner.getByRole('dialog').locator('pre').innerText();
  await confirm(owner, 'Done');
  assert.equal(new URL(link).origin, agent); // and not the port of steppe ui

  const page = await newPage();
  await page.goto(link);
  await see(page, 'You are invited');
  await page.reload(); // looking at it does not use it up
  await press(page, 'Accept the invitation');
  const token = await page.locator('pre').innerText();
  assert.ok(!link.includes(token));
  await press(page, 'Go to the console');
  await see(page, `Logged in as Our ${role}`);
  await page.goto(link);
  await press(page, 'Accept the invitation');
  await see(page, 'used or expired');
  await page.close();
  return token;
}

async function addTeammates() {
  const owner = await newPage();
  await owner.goto(await steppeUI());
  await see(owner, 'Recently changed');
  developer = await invite(owner, 'developer');
  for (const [token, expected] of [
    [await invite(owner, 'viewer'), [200, 403, 403]],
    [developer, [200, 200, 403]],
    [await invite(owner, 'administrator'), [200, 200, 200]],
  ]) {
    const status = async (path) => (await fetch(agent + path, { headers: { 'X-Nomad-Token': token } })).status;
    assert.deepEqual(
      await Promise.all(['/v1/app/hello', '/v1/var/steppe/sets/shop?namespace=team', '/v1/acl/tokens'].map(status)),
      expected,
    );
  }
}

async function changeSettings() {
  const page = await open('/run?from=image', developer);
  await page.getByText('More options').click();
  await fill(page, {
    Name: 'blog',
    'Host name': 'blog.localhost',
    'Its port in the container': '80',
    Environment: 'MODE=slow',
    Secrets: 'KEY=first-key',
    Command: server,
    Image: image,
  });
  await press(page, 'Run');
  await isLive(page, 1);
  await serves('blog.localhost', 'slow first-key');

  await follow(page, 'Variables');
  await press(page, 'Change MODE');
  await submit(page, 'Save and release', { Value: 'fast' });
  await isLive(page, 2);
  await find(page, 'secret', 'Set a secret of blog');
  await submit(page, 'Save and release', { Name: 'KEY', Value: secret });
  await isLive(page, 3);
  await serves('blog.localhost', `fast ${secret}`);
  assert.doesNotMatch(JSON.stringify(await api('/v1/job/blog')) + (await page.content()), /correct-horse|first-key/);
  await press(page, 'Make KEY plain');
  await see(page, 'You need the right to read this secret');
  await confirm(page, 'Cancel');

  await follow(page, 'Domains');
  await press(page, 'Add a domain');
  await fill(page, { 'Host name': 'hello.localhost' });
  await press(page, 'Add');
  await see(page.getByRole('dialog').getByRole('alert'), 'hello.localhost');
  await submit(page, 'Add', { 'Host name': ' https://news.localhost/' });
  await isLive(page, 4);
  await serves('news.localhost', `fast ${secret}`);
}

async function failAndRollBack() {
  const page = await open('/jobs/blog@default/variables', developer); // an address of earlier versions
  await press(page, 'Set a variable');
  await submit(page, 'Save and release', { Name: 'MODE', Value: 'bad' });
  await see(page, 'Release v5 failed, and v4 still serves');
  await assertPlainWords(page);
  await page.getByText('Output of v5').click();
  await see(page.getByRole('log'), 'no such mode');

  await find(page, 'scale blog', 'Scale blog');
  await submit(page, 'Scale', { 'Instances of blog': '2' });
  await see(page, /^2 running/);
  await follow(page, 'Releases');
  await see(page, 'by Our developer');
  await press(page, 'Back to v1');
  await confirm(page, 'Roll back');
  await isLive(page, 6); // scaling has made no release
  await serves('news.localhost', 'slow first-key');
  assert.equal((await api('/v1/job/blog')).TaskGroups[0].Count, 2);
}

/** loadStandIn loads an image that passes the start hook and the check of PostgreSQL 12. A node would connect to a newer server. */
function loadStandIn(name) {
  const run = 'mkdir -p $PGDATA; seq 5 >$PGDATA/postmaster.pid; trap exit INT TERM; sleep 9999 & wait';
  const config = JSON.stringify({
    architecture: process.arch.replace('x64', 'amd64'),
    os: 'linux',
    config: { Env: ['PATH=/bin'], Cmd: ['sh', '-c', run] },
    rootfs: { type: 'layers', diff_ids: ['sha256:%.64s'] },
  });
  const script = `mkdir bin etc
    echo postgres:x:999:999::/:/bin/sh >etc/passwd
    cp "$(command -v busybox)" bin/sh
    echo '#!/bin/sh' >bin/pg_isready
    { echo '#!/bin/sh'; echo echo 1; } >bin/psql
    { echo '#!/bin/sh'; echo seq 100000; } >bin/pg_dump
    chmod +x bin/*
    tar cf layer.tar bin etc
    printf '${config}' "$(sha256sum layer.tar)" >config.json
    echo '[{"Config": "config.json", "RepoTags": ["${name}"], "Layers": ["layer.tar"]}]' >manifest.json
    tar cf image.tar config.json manifest.json layer.tar
    "$STEPPE" image load image.tar`;
  execFileSync('sh', ['-ec', script], { cwd: mkdtempSync(`${process.env.BACKUPS}/image`), stdio: 'pipe' });
}

async function dumpAndCancelRestore(page) {
  const [download] = await Promise.all([page.waitForEvent('download'), press(page, 'Download a dump')]);
  const lines = readFileSync(await download.path(), 'utf8')
    .trimEnd()
    .split('\n');
  assert.deepEqual([download.suggestedFilename(), lines.length, lines.at(-1)], ['blog-db.dump', 100000, '100000']);

  await page.route('**/v1/operation/*/dump*', () => {}); // an upload that never ends
  await press(page, 'Restore a dump');
  await page.getByLabel('Dump', { exact: true }).setInputFiles(await download.path());
  await Promise.all([page.waitForRequest('**/v1/operation/*/dump*'), press(page, 'Restore')]);
  await confirm(page, 'Cancel');
  await until('the restore is cancelled', async () =>
    (await api('/v1/operations')).some(({ Subject, Status }) => Subject === 'blog-db' && Status === 'cancelled'),
  );
}

async function addDatabaseAndCron() {
  const Image = 'localhost/database:12';
  loadStandIn(Image);
  const page = await open('/apps/blog@default/data', developer);
  // The cluster has no registry, so the database gets the stand-in.
  await page.route('**/v1/databases*', (route) =>
    route.continue({ postData: route.request().postData() ? { ...route.request().postDataJSON(), Image } : undefined }),
  );
  await press(page, 'Add a database');
  await confirm(page, 'Create');
  await see(page.getByRole('list', { name: 'Databases' }), 'blog-db');
  await isLive(page, 7);
  await dumpAndCancelRestore(page);
  await press(page, 'Add a replica');
  await see(page, 'Give blog-db a replica?');
  await confirm(page, 'Cancel');
  await press(page, 'Detach');
  await confirm(page, 'Detach');
  await isLive(page, 8);
  await see(page, 'None is attached');
  await press(page, 'Add a database');
  await page.getByRole('combobox', { name: 'Database' }).selectOption('blog-db');
  await page.getByLabel('Also give its parts').check();
  await submit(page, 'Attach', { Variable: 'BLOG_URL' });
  await isLive(page, 9);
  await follow(page, 'Variables');
  await see(page.getByRole('row', { name: /BLOG_URL/ }), 'secret');
  await see(page, 'PGHOST');

  await find(page, 'cron', 'Schedule a command in blog');
  await submit(page, 'Add', { Command: 'echo "good night"' });
  await see(page, 'echo good night');
  assert.deepEqual((await api('/v1/app/blog')).Crons[0].Command, ['echo', 'good night']);
  await press(page, 'Schedule a command');
  await submit(page, 'Add', { Command: 'echo $MODE && exit 3', 'Limit in minutes': '5' });
  const entry = page.getByRole('listitem').filter({ hasText: 'echo $MODE && exit 3' });
  await see(entry, 'for at most 5 min');
  await press(entry, 'Run now');
  await see(entry, 'exit code 3');
  await entry.getByText('Output').first().click();
  await see(entry.getByRole('log'), 'slow');

  await visit(page, '/apps?q=blog');
  await see(page, /^1 app$/); // its database, its scheduled commands and their runs have no rows
  await follow(page, 'blog');
  await page.getByRole('link', { name: /^blog .* uses blog-db$/ }).waitFor();
}

async function keepWrittenFiles() {
  const inBlog = (script) => execFileSync(process.env.STEPPE, ['exec', 'blog', 'sh', '-c', script], { encoding: 'utf8' });
  execFileSync(process.env.STEPPE, ['set', 'blog', '-count', '1'], { stdio: 'pipe' }); // a volume is on one node
  const page = await open('/apps/blog@default/settings', developer);
  const next = (await api('/v1/app/blog/releases'))[0].Number + 1;
  inBlog('mkdir /uploads; echo cat >/uploads/photo');
  await follow(page, 'Data');
  await see(page, '/uploads is in no volume');
  await press(page.locator('.notice', { hasText: '/uploads is in no volume' }), 'Keep these files');
  await confirm(page, 'Save and release');
  await isLive(page, next);
  assert.equal(inBlog('cat /uploads/photo'), 'cat\n');
}

async function changeAProject() {
  const service = { image, command: server.replaceAll('$', '$$$$'), environment: { MODE: 'wiki', KEY: 'k' } };
  const services = { pages: service, index: { ...service, volumes: ['words:/data'] } };
  const Content = JSON.stringify({ name: 'wiki', services, volumes: { words: {} } });
  assert.deepEqual((await api('/v1/apply', { Files: [{ Name: 'compose.yaml', Content }] })).Problems, []);
  await released('wiki');

  const page = await open('/routes', developer);
  await press(page, 'Add a domain');
  await page.getByRole('dialog').getByRole('combobox').selectOption({ label: 'pages' });
  await submit(page, 'Add', { 'Host name': 'wiki.localhost', 'Port in the container': '80' });
  await serves('wiki.localhost', 'wiki k');
  await released('wiki');

  await visit(page, '/projects/wiki@default');
  await page.waitForURL('**/ui/apps/wiki@default');
  await follow(page, 'Settings');
  await press(page.locator('section', { has: page.getByRole('heading', { name: 'index' }) }), 'Edit');
  await submit(page, 'Save and release', { 'Memory in MB': '96' });
  await released('wiki');
  const edited = (await api('/v1/app/wiki')).Services.find(({ Name }) => Name === 'index');
  assert.deepEqual([edited.MemoryMB, edited.Set], [96, ['memory']]);

  const instances = async () => [...(await running('pages')), ...(await running('index'))].length;
  await press(page, 'Stop');
  await confirm(page, 'Stop');
  await until('it has stopped', async () => (await instances()) === 0);
  await page.getByRole('button', { name: 'Stop' }).waitFor({ state: 'detached' });
  await press(page, 'Start');
  await see(page, 'Started wiki');
  await until('it runs again', async () => (await instances()) === 2);
  await serves('wiki.localhost', 'wiki k');

  await press(page, 'Delete');
  await page.getByLabel('Keep its databases and volumes').check();
  await see(page.getByRole('list', { name: 'What stays' }), 'volume');
  await see(page.getByRole('list', { name: 'What goes' }), 'pages');
  await confirm(page, 'Delete');
  await see(page, 'wiki is in the trash');
  assert.deepEqual(
    (await api('/v1/standing/jobs')).filter((job) => job.Set === 'wiki'),
    [],
  );
  assert.ok((await api('/v1/volumes?type=host')).some((volume) => volume.Name === 'wiki_words'));
}

export function apps() {
  it('invites a teammate of each role with a link that works once', addTeammates);
  it('sets a variable, a secret and a domain', changeSettings);
  it('shows why a release failed, and rolls back without losing the count', failAndRollBack);
  it('adds a database and a scheduled command', addDatabaseAndCron);
  it('keeps the files that an app has written', keepWrittenFiles);
  it('edits, stops, starts and deletes a Compose app', changeAProject);
}
