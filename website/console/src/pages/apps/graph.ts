// The drawing of an app as rows: domains, then processes above those that they depend on, then databases and volumes.
import { Boxes, Database, Globe, HardDrive, type IconNode } from 'lucide';
import type { AppStatus, Process } from '../../api/apps';
import { shortImage, volumeName } from '../../lib/format';
import { links } from '../../lib/links';

export interface Box {
  id: string;
  icon: IconNode;
  title: string;
  href: string;
  status?: string;
  line: string;
  /** uses has the ids of the boxes that this one points to. */
  uses: string[];
}

const idOf = (process: Process) => `process ${process.Service}`;

/** dataOf returns the databases and volumes that a process uses. */
function dataOf(app: AppStatus, process: Process): Box[] {
  const services = (app.Settings.Services ?? []).filter(({ Job, Group }) => Job === process.Job.ID && Group === process.Group);
  const variables = services.flatMap(({ Variables }) => Variables ?? []);
  const common = { href: links.app(app.Namespace, app.Name, 'data'), uses: [] };
  const databases = (app.Settings.Databases ?? [])
    .filter(({ Name }) => variables.some((variable) => variable.Database === Name))
    .map(({ Name, Engine, Version }) => {
      const status = app.DatabaseStandings?.[Name]?.Word;
      return { ...common, id: `database ${Name}`, icon: Database, title: Name, status, line: `${Engine} ${Version}` };
    });
  const volumes = services
    .flatMap(({ Volumes }) => Volumes ?? [])
    .map(({ Name, Path }) => ({
      ...common,
      id: `volume ${Name}`,
      icon: HardDrive,
      title: Path || volumeName(Name),
      line: 'volume',
    }));
  return [...databases, ...volumes];
}

function boxOf(app: AppStatus, process: Process): Box {
  const image = app.Settings.Services?.find(({ Name }) => Name === process.Service)?.Image;
  return {
    id: idOf(process),
    icon: Boxes,
    title: process.Name,
    href: links.job(app.Namespace, process.Job.ID),
    status: process.Standing.Word,
    line: image && app.Kind !== 'code' ? shortImage(image) : 'process',
    uses: [],
  };
}

/** usedBy returns the processes that one has links to, also those of other apps. */
function usedBy(app: AppStatus, process: Process): Box[] {
  const all = app.Settings.Services?.find(({ Name }) => Name === process.Service)?.Links ?? [];
  return all.flatMap(({ Namespace, Name, Jobs }) => {
    const foreign = (title: string, href: string, line: string) => [{ id: href, icon: Boxes, title, href, line, uses: [] }];
    if (!Jobs) {
      const line = Namespace === app.Namespace ? 'absent' : `of the namespace ${Namespace}`;
      return foreign(Name, links.service(Namespace, Name), line);
    }
    return Jobs.filter((id) => !app.Databases?.includes(id)).flatMap((id) => {
      const own = (app.Processes ?? []).filter((other) => other.Job.ID === id && other !== process);
      return app.Jobs?.includes(id)
        ? own.map((other) => boxOf(app, other))
        : foreign(id, links.job(Namespace, id), 'of another app');
    });
  });
}

export function rowsOf(app: AppStatus): Box[][] {
  const boxes = new Map<string, Box>();
  const add = (box: Box) => boxes.set(box.id, { ...box, uses: [...box.uses, ...(boxes.get(box.id)?.uses ?? [])] });
  const href = links.app(app.Namespace, app.Name, 'domains');
  for (const process of app.Processes ?? []) {
    const used = [...usedBy(app, process), ...dataOf(app, process)];
    add({ ...boxOf(app, process), uses: used.map(({ id }) => id) });
    used.forEach(add);
    const domains = app.Settings.Services?.find(({ Name }) => Name === process.Service)?.Domains ?? [];
    for (const { Host } of domains.filter(({ Redirect }) => !Redirect)) {
      add({ id: `domain ${Host}`, icon: Globe, title: Host || 'any host', href, line: 'domain', uses: [idOf(process)] });
    }
  }
  const data = [...boxes.values()].filter(({ id }) => /^(database|volume) /.test(id));
  return untangle(settle([...layers([...boxes.values()].filter((box) => !data.includes(box))), data]));
}

/** layers puts every box one row below the lowest box that points to it. */
function layers(boxes: Box[]): Box[][] {
  const rows: Box[][] = [];
  let left = boxes;
  while (left.length > 0) {
    const used = new Set(left.flatMap((box) => box.uses.filter((id) => id !== box.id)));
    const free = left.filter((box) => !used.has(box.id));
    const row = free.length > 0 ? free : left; // processes that depend on each other share a row
    rows.push(row);
    left = left.filter((box) => !row.includes(box));
  }
  return rows;
}

/** untangle puts each box below the middle of those that point to it, so that few lines cross. */
function untangle(rows: Box[][]): Box[][] {
  const places = new Map<Box, number>();
  function middle(box: Box): number {
    const above = [...places].filter(([user]) => user.uses.includes(box.id));
    return above.length > 0 ? above.reduce((sum, [, place]) => sum + place, 0) / above.length : 1;
  }
  return rows.map((row) => {
    const sorted = row.toSorted((a, b) => middle(a) - middle(b));
    sorted.forEach((box, i) => places.set(box, (i + 0.5) / row.length));
    return sorted;
  });
}

/** settle moves each box down to just above the first one that it points to, which keeps the lines short. */
function settle(rows: Box[][]): Box[][] {
  const settled: Box[][] = rows.map(() => []);
  for (let i = rows.length - 1; i >= 0; i--) {
    for (const box of rows[i] ?? []) {
      const target = settled.findIndex((row, j) => j > i && row.some((other) => box.uses.includes(other.id)));
      settled[target > i ? target - 1 : i]?.push(box);
    }
  }
  return settled.filter((row) => row.length > 0);
}
