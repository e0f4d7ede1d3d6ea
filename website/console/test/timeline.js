// A crash is found from its alert and from a chart, and is still there after a purge.
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { agent, api, fill, follow, image, open, runJob, see, until } from './harness.js';

async function crashIsFound() {
  await runJob(`job "moth" {
    group "g" {
      restart {
        attempts = 100
        delay    = "1s"
      }
      task "t" {
        driver = "docker"
        config {
          image = "${image}"
          args  = ["sh", "-c", "echo flying; echo too close to the lamp >&2; exit 3"]
        }
      }
    }
  }`);
  const page = await open('/jobs/moth@default/timeline');
  const events = page.getByRole('list', { name: 'Events' });
  await see(events, /Job moth was created with image/);
  await see(events, /\d+ times until/);
  await see(events, 'too close to the lamp');
  assert.equal(await events.getByText(/^moth #1 on n\d crashed with exit code 3/).count(), 1);

  await until('the alert fires', async () => (await api('/v1/alerts')).some((alert) => alert.JobID === 'moth'));
  await follow(page, /^Alerts/);
  await follow(page.getByRole('listitem').filter({ hasText: 'Job moth' }).first(), 'What happened');
  await see(events, /Alert \w+ for job moth began/);
  await see(page.getByRole('log'), 'flying');

  await api('/v1/job/moth?purge=true', undefined, 'DELETE');
  await follow(page, 'Up to now');
  await see(events, 'Job moth was purged');

  await page.goto(`${agent}/ui/audit`);
  await fill(page, { Object: 'moth' });
  await page.keyboard.press('Enter');
  await see(page.getByRole('table'), 'job purge');
}

async function chartLeadsToMoment() {
  const page = await open('/jobs/hello@default');
  const chart = page.getByRole('link', { name: /^Memory: at most/ });
  await chart.locator('.mark').first().waitFor({ state: 'attached' });
  await chart.click();
  await see(page, /^Around /);
  await see(page, 'Logs at that time');
  await page.goBack();
  await page.getByLabel('Period').selectOption({ label: 'Last 30 days' });
  await until('30 days are read', () =>
    page.evaluate(() => performance.getEntriesByType('resource').some((r) => /groups.*720h/.test(r.name))),
  );
}

export function timeline() {
  it('leads from an alert to a crash and its logs, and keeps them after a purge', crashIsFound);
  it('marks changes in charts, and shows the events and logs of a point', chartLeadsToMoment);
}
