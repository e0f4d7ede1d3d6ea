// A backup to a directory, and the restore of the volume that the Compose project has.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { it } from 'node:test';
import { api, confirm, fill, follow, image, open, press, runJob, see, submit, until } from './harness.js';
import { visit } from './views.js';

async function backUpAndRestore() {
  const [{ ID, HostPath }] = await api('/v1/volumes?type=host&namespace=team');
  await until('the database has its volume', async () => {
    const { Allocations } = await api(`/v1/volume/host/${ID}?namespace=team`);
    return Allocations?.some((user) => user.ClientStatus === 'running');
  });
  const orders = `${HostPath}/orders`;
  writeFileSync(orders, 'three orders');

  const page = await open('/backups');
  await press(page, 'Turn on backups');
  const Address = `${process.env.BACKUPS}/<b>markup`;
  await page.getByLabel('Keep them in').selectOption({ label: 'A directory on a machine' });
  await fill(page, { Directory: Address });
  await press(page, 'Turn on');
  const Key = await page.getByRole('dialog').locator('pre').innerText();
  await press(page, 'Close'); // this must not lose the key
  await page.evaluate(() => {
    history.pushState(null, '', '/ui/jobs');
    history.pushState(null, '', '/ui/backups');
  });
  await page.goBack(); // nor must this
  await page.goForward();
  await page.getByLabel('I have stored it').check();
  await confirm(page, 'Done');
  await press(page, 'Change');
  await submit(page, 'Save', { 'Keep daily': '9' });
  await see(page, '9 daily');
  await see(page, Address);
  await press(page, 'Back up now');
  await see(page.getByRole('table', { name: 'Volumes in backups' }), /^saved$/);
  assert.ok(!(await page.content()).includes(Key));

  writeFileSync(orders, 'a mistake');
  await visit(page, '/storage');
  await see(
    page
      .getByRole('row', { name: /shop_orders/ })
      .getByRole('cell')
      .nth(4),
    /just now|ago/,
  );
  await visit(page, '/apps/shop@team/data');
  await follow(page, 'Its backups');
  await press(page, 'Restore');
  await see(page.getByRole('dialog'), 'db #1 stops for the swap');
  await see(page.getByRole('dialog'), 'set aside');
  await confirm(page, 'Replace its data');
  await see(page, 'The data that it replaced is in');
  assert.equal(readFileSync(orders, 'utf8'), 'three orders');
}

async function restoreTogether() {
  await runJob(`job "ledger" {
    group "g" {
      task "t" {
        driver = "docker"
        config {
          image   = "${image}"
          args    = ["sh", "-c", "trap exit TERM; sleep 9999 & wait"]
          volumes = ["ledger-data:/data", "ledger-log:/log"]
        }
      }
    }
  }`);
  await until('it runs', async () => (await api('/v1/job/ledger/allocations')).some((each) => each.ClientStatus === 'running'));
  const volumes = (await api('/v1/volumes?type=host')).filter((volume) => volume.Name.startsWith('ledger-'));
  const files = volumes.map((volume) => `${volume.HostPath}/state`);
  assert.equal(files.length, 2);
  files.forEach((file) => writeFileSync(file, 'saved'));
  const { Saving } = await api('/v1/backup/run', {});
  await until('the backup has ended', async () => (await api('/v1/backup')).Config.Saving.Served >= Saving.Requested);
  files.forEach((file) => writeFileSync(file, 'a mistake'));

  const page = await open('/storage');
  await follow(page, 'ledger-data');
  await press(page, 'Restore');
  const together = page.getByLabel('Together with the other volumes of ledger');
  await together.uncheck();
  await see(page.getByRole('dialog'), 'This does not restore ledger-log');
  await together.check();
  await see(page.getByRole('dialog'), 'These volumes are restored together');
  await confirm(page, 'Restore them all');
  await see(page, 'The data that it replaced is in');
  files.forEach((file) => assert.equal(readFileSync(file, 'utf8'), 'saved'));
  await api('/v1/job/ledger?purge=true', undefined, 'DELETE');
}

export function backups() {
  it('makes a backup, shows its age, and restores a volume', backUpAndRestore);
  it('restores the volumes of a job together', restoreTogether);
}
