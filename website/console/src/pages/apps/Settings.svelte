<!-- @component How each process of an app runs. -->
<script lang="ts">
  import type { AppStatus, Service } from '../../api/apps';
  import { second } from '../../lib/durations';
  import { megabytes, megahertz, shortImage } from '../../lib/format';
  import { links } from '../../lib/links';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts, { type Fact } from '../../ui/Facts.svelte';
  import EditService from './EditService.svelte';
  import { mayChange, nameOf } from './app';

  let { status }: { status: AppStatus } = $props();
  const { Settings: app, Namespace: namespace } = $derived(status);

  function factsOf(service: Service): Fact[] {
    // Before the first deploy, only settings are known.
    const known = (setting: string, value: string | number) => (!app.Waiting || service.Set?.includes(setting)) && value;
    return [
      ['Runs', known('image', shortImage(service.Image))],
      ['Start command', service.Start ?? 'That of its source'],
      ['Release command', service.ReleaseCommand],
      ['Port', known('port', service.Port ?? '')],
      ['Health path', service.Health ?? (service.Main && 'None')],
      ['Instances', known('count', service.Count)],
      ['Memory', known('memory', megabytes(service.MemoryMB))],
      ['CPU', known('cpu', megahertz(service.CPU))],
      ['Most cores', service.CPULimit],
      ['Time to stop', known('stop-timeout', service.StopTimeout ? `${service.StopTimeout / second} s` : '')],
      ['Disposable files', service.Disposable?.join(', ')],
    ];
  }
</script>

{#each app.Services ?? [] as service (service.Name)}
  <Card title={nameOf(service)}>
    {#snippet actions()}
      {#if mayChange(app)}<EditService {app} {service} />{/if}
    {/snippet}
    <Facts facts={factsOf(service)} />
  </Card>
{:else}
  <Card><Empty title="It has no settings yet" /></Card>
{/each}
{#if mayChange(app) && status.Kind === 'job'}
  <p class="muted">For anything else, <a href={links.run({ edit: status.Jobs?.[0], namespace })}>edit its file</a>.</p>
{/if}
