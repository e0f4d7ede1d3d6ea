// The console's tests in Chromium. TestConsole in internal/test/faults starts a cluster and runs this file. The tests
// share that cluster, and each builds on what those before it have left.
import { after, afterEach, describe } from 'node:test';
import { access } from './access.js';
import { apps } from './apps.js';
import { backups } from './backups.js';
import { cluster } from './cluster.js';
import { deploy } from './deploy.js';
import { editing } from './editing.js';
import { closeAll, closePages } from './harness.js';
import { journey } from './journey.js';
import { network } from './network.js';
import { objects } from './objects.js';
import { recovery } from './recovery.js';
import { text } from './text.js';
import { timeline } from './timeline.js';
import { trash } from './trash.js';
import { views } from './views.js';
import { work } from './work.js';

describe('the console', () => {
  afterEach(closePages);
  after(closeAll);
  journey();
  work();
  backups();
  apps();
  cluster();
  text();
  objects();
  trash();
  timeline();
  deploy();
  editing();
  views();
  network();
  access();
  recovery();
});
