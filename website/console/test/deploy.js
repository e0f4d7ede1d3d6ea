// The life of an app from source code: its settings come first, then a folder, a restore, and its way through the trash.
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { it } from 'node:test';
import { api, confirm, fill, follow, image, isLive, open, press, request, see, serves, submit, until } from './harness.js';
import { assertPlainWords, visit } from './views.js';

const dir = mkdtempSync(`${process.env.BACKUPS}/code`);
const main = async () => (await api('/v1/app/mine')).Services.find(({ Main }) => Main);
const upload = async () => {
  const [{ Name }] = (await main()).Volumes;
  return `${(await api('/v1/volumes?type=host')).find((volume) => volume.Name === Name).HostPath}/photo`;
};

async function deployFolder(within, script) {
  writeFileSync(`${dir}/Dockerfile`, `FROM ${image}\nARG COLOUR\nCOPY make /\nRUN /make\nSTOPSIGNAL SIGKILL\n`);
  writeFileSync(`${dir}/Procfile`, 'web: httpd -f -p $PORT -h /\nworker: sleep 9999\n');
  writeFileSync(`${dir}/make`, `#!/bin/sh\n${script}\n`);
  await within.getByLabel('Folder', { exact: true }).setInputFiles(dir);
  await press(within, 'Deploy');
}

async function settingsComeFirst() {
  const page = await open('/apps');
  await press(page, 'Create an app');
  await submit(page, 'Create', { Name: 'mine' });
  await see(page, 'It waits for its first deploy');

  await follow(page, 'Variables');
  await press(page, 'Paste a .env');
  await fill(page, { 'Text of the file': 'A=1\nB="never closed' });
  await press(page, 'Save');
  await page.getByRole('dialog').getByRole('alert').waitFor();
  await submit(page, 'Save', { 'Text of the file': '# for production\nAPI_TOKEN="correct-horse"' });
  await see(page.getByRole('row', { name: /API_TOKEN/ }), 'secret');
  await press(page, 'Set a variable');
  await page.getByLabel('Also for the build').check();
  await submit(page, 'Save', { Name: 'COLOUR', Value: 'green' });
  await see(page.getByRole('row', { name: /COLOUR/ }), 'build');

  await follow(page, 'Previews');
  await press(page, 'Set a secret');
  await submit(page, 'Save', { Name: 'TEST_KEY', Value: 'correct-horse' });
  await see(page, 'TEST_KEY');

  await follow(page, 'Data');
  await press(page, 'Add a volume');
  await submit(page, 'Save', { Path: '/media' });
  await see(page, '/media');

  await follow(page, 'Settings');
  await press(page, 'Edit');
  await fill(page, { 'Health path': 'no path' });
  await press(page, 'Save');
  await see(page.getByRole('dialog').getByRole('alert'), 'no path');
  await submit(page, 'Save', { 'Health path': '/index.html', Port: '3000', 'Seconds to stop': '2' });

  await follow(page, 'Deploy your code');
  await deployFolder(page, 'echo no compiler; exit 3');
  await see(page.getByRole('alert'), /Dockerfile:4: .*exit code 3/);
  await page.goBack();
  await follow(page.getByRole('main'), 'Overview');
  await see(page, 'The last build failed');
  await page.getByText('Build log').click();
  await see(page.getByRole('log'), 'no compiler');

  await follow(page, 'Deploy your code');
  await fill(page, { Variables: 'MODE=fast' });
  await deployFolder(page, 'echo first $COLOUR >/index.html');
  await follow(page, 'Go to mine');
  await serves('mine.localhost', 'first green');
  await see(page.getByRole('listitem', { name: 'worker' }), '1 of 1 instance');
  const { Health, Port, StopTimeout, Variables } = await main();
  assert.deepEqual([Health, Port, StopTimeout], ['/index.html', 3000, 2e9]);
  const names = Variables.map(({ Name }) => Name).filter((name) => /^(A|API_TOKEN|COLOUR|MODE|TEST_KEY)$/.test(name));
  assert.deepEqual(names.sort(), ['API_TOKEN', 'COLOUR', 'MODE']);
}

async function deployAgainAndRestore() {
  writeFileSync(await upload(), 'a cat\n');
  const { Saving } = await api('/v1/backup/run', {});
  await until('the backup has ended', async () => (await api('/v1/backup')).Config.Saving.Served >= Saving.Requested);
  writeFileSync(await upload(), 'a mistake\n');

  const page = await open('/apps/mine@default/data');
  await press(page, 'Deploy again');
  await deployFolder(page.getByRole('dialog'), 'echo second >/index.html');
  await see(page, 'v2 is watched');
  await serves('mine.localhost', 'second');

  await press(page, 'Restore the app');
  await see(page.getByRole('dialog'), 'The volume /media is restored');
  await see(page.getByRole('dialog'), 'code and variables of v1');
  await assertPlainWords(page);
  await confirm(page, 'Restore');
  await see(page, /^done$/);
  await serves('mine.localhost', 'first green');
  assert.equal(readFileSync(await upload(), 'utf8'), 'a cat\n');
}

async function domainRules() {
  const page = await open('/apps/mine@default/domains');
  const { Release } = await api('/v1/app/mine/status');
  await press(page, 'Add a domain');
  await submit(page, 'Add', { 'Host name': 'www.mine.localhost', 'Redirect to': 'mine.localhost' });
  await until('it redirects', async () => /\/\/mine\.localhost/.test((await request('www.mine.localhost')).headers.location));
  await isLive(page, Release + 1);
  await press(page, 'Add a domain');
  await submit(page, 'Add', { 'Host name': 'staff.localhost', User: 'anna', Password: 'correct-horse' });
  await isLive(page, Release + 2);
  await press(page, 'Change staff.localhost');
  await page.getByLabel('Compress its answers').check();
  await confirm(page, 'Save');
  await see(page, 'with a password for anna, compressed');
  await isLive(page, Release + 3);
  await until('the password opens it', async () => (await request('staff.localhost', 'anna:correct-horse')).statusCode === 200);
  assert.equal((await request('staff.localhost')).statusCode, 401);
}

async function deleteAndUndo() {
  const page = await open('/apps/mine@default');
  await press(page, 'Delete');
  await see(page.getByRole('list', { name: 'What goes' }), 'volume');
  await confirm(page, 'Delete');
  await see(page, 'mine is in the trash');
  await page.getByRole('link', { name: 'mine', exact: true }).waitFor({ state: 'detached' });
  await follow(page, 'Trash');
  await press(page.getByRole('row', { name: /^mine App/ }), 'Bring back mine');
  await confirm(page, 'Bring back');
  await until('it runs again', async () => (await api('/v1/app/mine/status')).Running === 2);
  // The generated name has the password of staff.localhost.
  await until('it serves', async () => (await request('mine.localhost', 'anna:correct-horse')).body === 'first green\n');
  assert.equal(readFileSync(await upload(), 'utf8'), 'a cat\n');
}

// This cluster has no git server, so the test answers for the repository.
async function repository() {
  const page = await open('/apps/mine@default');
  const branch = (Name) => ({ Name, Commit: 'c0ffee1234', Status: 'deployed', Reason: '', AllocID: '' });
  const Repository = { Watch: true, MaxPreviews: 5, Main: branch('main'), Previews: [branch('fix/cart')] };
  const status = { ...(await api('/v1/app/mine/status')), Repository };
  const sent = [];
  await follow(page, 'Connect a repository');
  await page.route('**/v1/app/mine/status*', (route) => route.fulfill({ json: status }));
  await page.route(/\/v1\/app\/mine\/git/, (route) => {
    sent.push(route.request());
    return route.fulfill({ json: {} });
  });
  await fill(page, { Repository: 'git@git.test:other.git', Variables: 'KEY=a=b' });
  await page.getByLabel('Deploy every new commit').uncheck();
  await press(page, 'Deploy');
  await see(page, 'main, deployed at every commit');
  assert.deepEqual(sent[0].postDataJSON().Env, { KEY: 'a=b' });

  await visit(page, '/apps/mine@default/previews');
  await press(page, 'Delete the preview of fix/cart');
  await confirm(page, 'Delete');
  assert.deepEqual([sent[1].method(), new URL(sent[1].url()).searchParams.get('branch')], ['DELETE', 'fix/cart']);
}

export function deploy() {
  it('creates an app, gives it settings, shows why a build has failed, and deploys a folder', settingsComeFirst);
  it('deploys again, and restores the data with its release', deployAgainAndRestore);
  it('gives domains a password, compression and a redirect', domainRules);
  it('deletes an app, and brings it back as a whole', deleteAndUndo);
  it('connects a repository with variables, and deletes a preview', repository);
}
