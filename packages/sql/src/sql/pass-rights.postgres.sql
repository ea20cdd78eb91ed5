-- Grants the noted rights that are missing, so that running processes can go on calling what they called.
do $$
declare
  missing record;
begin
  for missing in
    select distinct p.oid::regprocedure as routine, holder.name
    from json_to_recordset(nullif(current_setting('quorate.needed_rights', true), '')::json)
      as needed (namespace oid, callee name, grantee oid)
    join pg_proc p on p.pronamespace = needed.namespace and p.proname = needed.callee
    cross join lateral (
      select case when needed.grantee = 0 then 'public' else pg_get_userbyid(needed.grantee) end
    ) as holder (name)
    where not has_function_privilege(holder.name, p.oid, 'execute')
  loop
    execute format('grant execute on routine %s to %I', missing.routine, missing.name);
  end loop;
end
$$
