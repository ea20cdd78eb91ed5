-- Notes the roles that may run each caller. After this migration they need its callee too.
do $$
begin
  perform set_config('quorate.needed_rights', coalesce(json_agg(json_build_object(
    'namespace', p.pronamespace, 'callee', pair.callee, 'grantee', acl.grantee
  ))::text, ''), true)
  from (values
    {pairs}
  ) as pair (caller, callee)
  join pg_proc p on p.proname = pair.caller
  join pg_namespace n on n.oid = p.pronamespace and n.nspname = {schema}
  cross join aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) as acl;
end
$$
