<script lang="ts">
  import { Plus, Trash2 } from 'lucide';
  import { links } from '../../lib/links';
  import { wordsOf } from '../../lib/words';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Field from '../../ui/Field.svelte';
  import ServiceChoice from './ServiceChoice.svelte';
  import { change, mainOf, mayChange, type Shown } from './app';

  let { app, services }: Shown = $props();
  let form = $state({ command: '', schedule: '', service: '' });
  const crons = $derived((app.Crons ?? []).filter((cron) => services.some(({ Name }) => Name === cron.Service)));

  function reset(): void {
    form = { command: '', schedule: '0 3 * * *', service: mainOf(services)?.Name ?? '' };
  }

  // Some images have no shell, so only a command that needs one gets it.
  const commandOf = (text: string) => (/[|&;<>$`*?~(]|^\s*\w+=/.test(text) ? ['/bin/sh', '-c', text] : wordsOf(text));
  const add = () =>
    change(app, { Service: form.service, AddCron: { Schedule: form.schedule.trim(), Command: commandOf(form.command) } });
</script>

<Card title="Scheduled commands" flush>
  {#snippet actions()}
    {#if mayChange(app)}
      <Action label="Schedule a command" icon={Plus} small opens="cron" confirm="Add" onopen={reset} run={add}>
        <Field label="Command">
          <input class="mono" required spellcheck="false" autocapitalize="off" bind:value={form.command} />
        </Field>
        <Field label="When" hint="Minute, hour, day, month and weekday in UTC, as for cron.">
          <input class="mono" required bind:value={form.schedule} />
        </Field>
        <ServiceChoice {services} bind:value={form.service} />
      </Action>
    {/if}
  {/snippet}
  <ul class="list">
    {#each crons as cron (cron.Job)}
      <li class="row">
        <a class="grow mono" href={links.job(app.Namespace, cron.Job)}>{cron.Command.join(' ')}</a>
        {#if cron.Stopped}<strong>stopped</strong>{/if}
        <span class="mono muted">{cron.Schedule} {cron.TimeZone}</span>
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
      </li>
    {:else}
      <li class="muted">None. Such a command runs with the image and variables of the live release.</li>
    {/each}
  </ul>
</Card>
