/*
 * synod alarm: lists or disarms the alarms of a cluster.
 *
 * Alarms are disarmed one by one, because etcd's API cannot disarm all at once.
 */
#include "cli/cli.h"

static const struct options_spec spec = {
    .command = "alarm",
    .summary = "list or disarm cluster alarms",
    .arguments = "list | disarm",
    .description =
        "NOSPACE: the store has reached its quota and rejects writes that add data.\n"
        "CORRUPT: a member's state differs from the others', and that member has stopped\n"
        "serving.\n"
        "An alarm stays active until you disarm it, and is raised again if its cause "
        "remains.\n" SESSION_EXIT_HELP,
    .examples = "  synod alarm list\n"
                "  synod del old/ --prefix && synod compact now && synod alarm disarm\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {session_flags},
};

static const char path[] = "/etcdserverpb.Maintenance/Alarm";
static const struct rpc_method rpc_list = {path, &etcdserverpb__alarm_response__descriptor, NULL};
static const struct rpc_method rpc_disarm = {path, &etcdserverpb__alarm_response__descriptor,
                                             "synod alarm list"};

static const char *alarm_name(const Etcdserverpb__AlarmMember *alarm)
{
    const ProtobufCEnumValue *known = protobuf_c_enum_descriptor_get_value(
        &etcdserverpb__alarm_type__descriptor, (int)alarm->alarm);
    return known != NULL ? known->name : "UNKNOWN";
}

static void print_json(const Etcdserverpb__AlarmResponse *list)
{
    struct json json = json_answer(list->header);
    json_array_begin(&json, "alarms");
    for (size_t i = 0; i < list->n_alarms; i++) {
        json_object_begin(&json, NULL);
        json_id(&json, "member", list->alarms[i]->memberid);
        json_text(&json, "alarm", alarm_name(list->alarms[i]));
        json_object_end(&json);
    }
    json_array_end(&json);
    json_end(&json);
}

static enum exit_code alarms(struct session *session, const struct options *options)
{
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    const char *verb = options->arguments[0];
    bool disarm = strcmp(verb, "disarm") == 0;
    if (!disarm && strcmp(verb, "list") != 0)
        return usage_error(options, "unknown subcommand \"alarm %s\"; use list or disarm", verb);
    enum exit_code code = session_call(session, &rpc_list, &request.base);
    if (code != EXIT_CODE_OK)
        return code;
    Etcdserverpb__AlarmResponse *list = session_take_response(session);
    request.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    for (size_t i = 0; i < list->n_alarms && code == EXIT_CODE_OK; i++) {
        const Etcdserverpb__AlarmMember *alarm = list->alarms[i];
        request.memberid = alarm->memberid;
        request.alarm = alarm->alarm;
        if (disarm)
            code = session_call(session, &rpc_disarm, &request.base);
        if (code == EXIT_CODE_OK && !session->json)
            print_safely(stdout, "%s at member %" PRIx64 ": %s\n", alarm_name(alarm),
                         alarm->memberid,
                         disarm ? "disarmed" : "run `synod status` for the remedy");
    }
    if (code == EXIT_CODE_OK && session->json)
        print_json(list);
    else if (list->n_alarms == 0)
        puts("no alarms");
    etcdserverpb__alarm_response__free_unpacked(list, NULL);
    return code;
}

const struct subcommand cmd_alarm = {&spec, .in_session = alarms};
