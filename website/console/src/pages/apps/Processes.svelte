<!-- @component The processes of an app, each with its instances. -->
<script lang="ts">
  import type { AppStatus, Process } from '../../api/apps';
  import { put, url } from '../../api/client';
  import type { InstanceRow } from '../../api/cluster';
  import { jobURL } from '../../api/jobs';
  import { count, instanceName, readable } from '../../lib/format';
  import { links } from '../../lib/links';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import Field from '../../ui/Field.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import Restart from '../jobs/Restart.svelte';
  import { mainOf, mayReadLogs, runs } from './app';

  let { status }: { status: AppStatus } = $props();
  let wanted = $state(0);
  const mostShown = 5;
  const { Name, Namespace, Settings } = $derived(status);
  const may = (...capabilities: string[]) => session.may(Namespace, ...capabilities);
  const countOf = (process: Process) => Settings.Services?.find((service) => service.Name === process.Service)?.Count ?? 0;
  const troubledFirst = (a: InstanceRow, b: InstanceRow) => Number(!a.Standing.Cause) - Number(!b.Standing.Cause);

  async function scale(process: Process): Promise<string> {
    await put(jobURL(process.Job, 'scale'), {
      Target: { Group: process.Group },
      Count: wanted,
      Message: 'scaled in the console',
    });
    return `Scaled ${process.Name} to ${count(wanted, 'instance')}.`;
  }
</script>

<Card title="Processes" flush>
  <ul class="list" aria-label="Processes">
    {#each status.Processes ?? [] as process (`${process.Job.ID} ${process.Group}`)}
      {const instances = $derived((process.Instances ?? []).toSorted(troubledFirst))}
      {const running = $derived(instances.find(runs))}
      {const isMain = $derived(process.Service === mainOf(Settings)?.Name)}
      {const page = $derived(links.job(Namespace, process.Job.ID))}
      <li class="stack tight" aria-label={process.Name}>
        <div class="row apart">
          <div class="row">
            <h3>{process.Name}</h3>
            <Status word={process.Standing.Word} />
            {#if process.Wanted > 0}<span class="muted">{process.Running} of {count(process.Wanted, 'instance')}</span>{/if}
          </div>
          <div class="row">
            {#if process.Job.Type === 'service' && !process.Job.Stop && status.Kind !== 'database' && may('scale-job', 'submit-job')}
              <Action
                label="Scale"
                small
                opens={isMain ? 'scale' : undefined}
                title="Scale {process.Name}"
                ready={wanted !== countOf(process)}
                onopen={() => (wanted = countOf(process))}
                run={() => scale(process)}
              >
                <Field label="Instances of {process.Name}" hint="Now {countOf(process)}.">
                  <input type="number" required min="0" bind:value={wanted} />
                </Field>
              </Action>
            {/if}
            {#if may('alloc-lifecycle')}<Restart
                job={process.Job}
                group={process.Group}
                name={process.Name}
                {instances}
                small
                opens={isMain ? 'restart' : undefined}
              />{/if}
            {#if mayReadLogs(status)}
              <Button label="Logs" small href={url(links.app(Namespace, Name, 'logs'), { process: process.Name })} />
            {/if}
            {#if running && may('alloc-exec')}
              <Button label="Shell" small href={url(links.app(Namespace, Name, 'shell'), { instance: running.ID })} />
            {/if}
            <Button label="Details" kind="quiet" small href={page} />
          </div>
        </div>
        {#each instances.slice(0, mostShown) as { ID, Name, NodeName, Standing, Restarts, CreateTime } (ID)}
          <div class="row small">
            <a href={links.instance(ID)}>{instanceName(Name).replace(/^.*(?= #)/, () => process.Name)}</a>
            {#if Standing.Word !== 'running'}<Status word={Standing.Word} />{/if}
            <span class="muted">
              on {NodeName}, created <Time at={CreateTime} />{Restarts ? `, ${count(Restarts, 'restart')}` : ''}
            </span>
            {#if Standing.Cause}<span>{readable(Standing.Cause)}</span>{/if}
          </div>
        {/each}
        {#if instances.length > mostShown}<a class="small" href={page}>All {count(instances.length, 'instance')}</a>{/if}
      </li>
    {/each}
  </ul>
</Card>
