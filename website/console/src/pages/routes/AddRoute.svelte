<!-- @component Adds a domain to any service. -->
<script lang="ts">
  import { projectOf } from '../../lib/links';
  import { jobRows } from '../../lib/lists';
  import { session } from '../../lib/session.svelte';
  import Field from '../../ui/Field.svelte';
  import AddDomain from '../apps/AddDomain.svelte';
  import { keyOf } from '../jobs/state';

  const jobs = jobRows();
  let chosen = $state('');
  const services = $derived(
    (jobs.data ?? []).filter((job) => job.Type === 'service' && !job.Stop && session.may(job.Namespace, 'submit-job')),
  );
  const job = $derived(services.find((each) => keyOf(each.Namespace, each.ID) === chosen));
  const Namespace = $derived(job?.Namespace ?? '');
</script>

{#if services.length > 0}
  <AddDomain app={{ Namespace, Name: job?.Set ? projectOf(Namespace, job.Set) : (job?.ID ?? '') }} service={job?.Set && job.ID}>
    <Field label="App">
      <select required bind:value={chosen}>
        {#each services as { Namespace, ID } (keyOf(Namespace, ID))}
          <option value={keyOf(Namespace, ID)}>{Namespace === 'default' ? ID : `${ID} in ${Namespace}`}</option>
        {/each}
      </select>
    </Field>
  </AddDomain>
{/if}
