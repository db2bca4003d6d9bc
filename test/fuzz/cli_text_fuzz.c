/* Fuzzes the text that client commands read. The first byte selects the parser:
 *
 *   't'    the input of `synod txn`
 *   'p'    the input of `synod plan`
 *   other  members' status documents, separated by '|', which `synod status` merges and prints */
#include "cli/keys/keys.h"
#include "cli/plan/question.h"
#include "cli/status/survey.h"

#include "quiet.h"

static void read_transaction(char *text, size_t size)
{
    struct txn_text txn;
    bool valid = txn_text_parse(&txn, text, size);
    ensure(valid ? protobuf_c_message_check(&txn.request.base) : txn.error[0] != '\0');
    txn_text_release(&txn);
}

static void read_plan(char *text)
{
    static struct question question;
    bool valid = true;
    question_init(&question);
    while (valid && text != NULL)
        valid = question_read(&question, strsep(&text, "\n"));
    ensure((valid && question_finish(&question)) || question.error[0] != '\0');
}

static void read_status(struct bytes documents)
{
    struct survey survey = {0};
    while (documents.size > 0) {
        Synod__HealthResponse response = SYNOD__HEALTH_RESPONSE__INIT;
        response.json = pb_bytes(bytes_cut(&documents, '|'));
        survey_add(&survey, "127.0.0.1:1", &(struct rpc){.response = &response.base});
        (void)survey_question(&survey);
    }
    if (survey.best != NULL)
        survey_print(&survey, stdout);
    survey_release(&survey);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes input = bytes_of(data, size);
    struct bytes kind = bytes_take(&input, 1);
    char *text = allocated(calloc(input.size + 1, 1));
    (void)bytes_copy(text, input);
    discard_output();
    if (bytes_is(kind, "t"))
        read_transaction(text, input.size);
    else if (bytes_is(kind, "p"))
        read_plan(text);
    else
        read_status(input);
    free(text);
    return 0;
}
