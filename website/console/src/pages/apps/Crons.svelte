<!-- @component The scheduled commands of an app, with their last runs. -->
<script lang="ts">
  import { CalendarClock, Play, Plus, Trash2 } from 'lucide';
  import { appURL, type App, type CronStatus } from '../../api/apps';
  import { put } from '../../api/client';
  import { jobURL } from '../../api/jobs';
  import { minute } from '../../lib/durations';
  import { duration, readable, sentence } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import { wordsOf } from '../../lib/words';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Field from '../../ui/Field.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import FoldedLog from '../instances/FoldedLog.svelte';
  import ServiceChoice from './ServiceChoice.svelte';
  import { change, mayChange, verbatim } from './app';

  let { app }: { app: App } = $props();
  const blank = { command: '', schedule: '0 3 * * *', zone: '', name: '', minutes: null as number | null, service: '' };
  let form = $state({ ...blank });
  const crons = query<CronStatus[]>(() => appURL(app, 'cron'), { topics: ['Job', 'Allocation'] });
  const taskOf = (cron: CronStatus) => app.Services?.find(({ Name }) => Name === cron.Service)?.Task ?? '';

  // Some images have no shell, so only a command that needs one gets it.
  const commandOf = (text: string) => (/[|&;<>$`*?~(]|^\s*\w+=/.test(text) ? ['/bin/sh', '-c', text] : wordsOf(text));

  function add(): Promise<string> {
    const when = { Schedule: form.schedule.trim(), TimeZone: form.zone.trim(), Timeout: (form.minutes ?? 0) * minute };
    return change(app, { Service: form.service, AddCron: { Name: form.name.trim(), Command: commandOf(form.command), ...when } });
  }

  async function runNow(cron: CronStatus): Promise<string> {
    await put(jobURL({ ID: cron.Job, Namespace: app.Namespace }, 'periodic/force'));
    return 'A run has begun.';
  }
</script>

{#snippet entry(cron: CronStatus)}
  <div class="row apart">
    <strong class="mono">{cron.Command.join(' ').replace(/^\/bin\/sh -c /, '')}</strong>
    <div class="row">
      {#if session.may(app.Namespace, 'submit-job', 'force-periodic-job')}
        {const isUnderWay = $derived(cron.Runs?.some(({ Status }) => ['pending', 'running'].includes(Status)))}
        <Action label="Run now" icon={Play} small disabled={isUnderWay} run={() => runNow(cron)} />
      {/if}
      {#if mayChange(app)}
        <Action
          label="Remove {cron.Name}"
          icon={Trash2}
          kind="danger"
          small
          iconOnly
          confirm="Remove"
          run={() => change(app, { RemoveCron: cron.Name })}
        >
          <p>This command no longer runs.</p>
        </Action>
      {/if}
    </div>
  </div>
  <p class="small muted">
    {cron.Name} · <span class="mono">{cron.Schedule}</span>
    {cron.TimeZone}
    {#if cron.Timeout}· for at most {duration(cron.Timeout)}{/if}
    · {#if cron.Next?.[0]}next <Time at={cron.Next[0]} />{:else}stopped{/if}
  </p>
  {#each cron.Runs ?? [] as run (run.Job)}
    <div class="row small">
      <Status word={run.Status} />
      <span><Time at={run.StartTime} />{run.EndTime ? `, for ${duration(run.EndTime - run.StartTime)}` : ''}</span>
      <span class="muted">{sentence(readable(run.Cause ?? ''))}</span>
    </div>
    <FoldedLog label="Output" id={run.AllocID ?? ''} namespace={app.Namespace} task={taskOf(cron)} />
  {/each}
{/snippet}

<Card title="Scheduled commands" flush>
  {#snippet actions()}
    {#if mayChange(app)}
      <Action
        label="Schedule a command"
        icon={Plus}
        small
        opens="cron"
        confirm="Add"
        onopen={() => (form = { ...blank })}
        run={add}
      >
        <Field label="Command"><input class="mono" required {...verbatim} bind:value={form.command} /></Field>
        <Field label="When" hint="Minute, hour, day, month and weekday, as for cron.">
          <input class="mono" required bind:value={form.schedule} />
        </Field>
        <div class="columns" style:--column="120px">
          <Field label="Time zone"><input placeholder="UTC" {...verbatim} bind:value={form.zone} /></Field>
          <Field label="Limit in minutes"><input type="number" min="1" placeholder="None" bind:value={form.minutes} /></Field>
        </div>
        <Field label="Name" hint="It replaces a command of that name.">
          <input placeholder="A number" {...verbatim} bind:value={form.name} />
        </Field>
        <ServiceChoice {app} bind:value={form.service} />
      </Action>
    {/if}
  {/snippet}
  <Loaded query={crons} what="the scheduled commands">
    <ul class="list">
      {#each crons.data ?? [] as cron (cron.Job)}
        <li class="stack tight">{@render entry(cron)}</li>
      {:else}
        <li>
          <Empty icon={CalendarClock} title="Nothing is scheduled">
            A command runs with the code and variables of the live release.
          </Empty>
        </li>
      {/each}
    </ul>
  </Loaded>
</Card>
